"""The group, transaction and share coordinators, which store replicated state in partitions of internal topics.

The state of one partition is a shard. Begin with `runtime/shard.py`. Shards use the Kafka clock, which tests can
advance, not real time.
"""
