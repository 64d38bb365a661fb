"""The group, transaction and share coordinators, which store replicated state in partitions of internal topics.

The state of one partition is called a shard. Begin with `runtime/shard.py`. Shards read the time from
`Runtime.kafka_clock`, so that the `advance` control can age their state.
"""
