"""Partition replication. Each replica on this broker either leads its partition or follows a leader on another broker.

Begin with `replicas.py`, which applies metadata changes. `partition.py` is the leader side, and `replica_fetcher.py`
the follower side.
"""
