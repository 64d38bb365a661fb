"""The runtime that loads, runs and commits the shards of all coordinators, whatever state they hold.

Begin with `shard.py`, the interface, and `coordinator_runtime.py`.

`CoordinatorRuntime` runs the shards of one internal topic. It loads them, retries a failed load, routes commands by
key, runs cleanups, and passes on metadata changes. A new kind of coordinator implements `Shard` (`shard.py`).
"""
