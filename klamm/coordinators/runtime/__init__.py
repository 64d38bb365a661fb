"""All coordinators load, run and commit their shards here. This package knows no kind of state.

Begin with `shard.py`, the interface, and `coordinator_runtime.py`.
"""
