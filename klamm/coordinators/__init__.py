"""Coordinators keep replicated state in the partitions of internal topics.

Begin with `runtime/shard.py`. The clock of a shard is Kafka's time, not real time.
"""
