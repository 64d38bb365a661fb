"""The runtime that loads, runs and commits the shards of all coordinators, whatever state they hold.

Begin with `shard.py`, the interface, and `coordinator_runtime.py`.
"""
