"""The group, transaction and share coordinators, which store replicated state in partitions of internal topics.

The state of one partition is called a shard. Begin with `runtime/shard.py`. Shards do not use real time. They use the
"Kafka clock", which tests can advance.
"""
