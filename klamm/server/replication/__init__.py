"""The replicas on this broker lead their partitions, or follow the leaders on other brokers.

Begin with `replicas.py`, which applies the metadata; `partition.py` is a leader, and `replica_fetcher.py` follows.
"""
