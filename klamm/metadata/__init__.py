"""The cluster metadata (KRaft): `raft/` replicates its log, `controller/` writes it, and `image/` holds the result.

Begin with `node_metadata.py`, through which the server uses all three.

The Raft core has no I/O: `raft/core.py` turns each input into a list of effects, in the order in which they must reach
the disk. Each role is a module of functions on the shared state in `raft/replica.py`. `metadata_log.py` executes the
local effects, and `replication.py` those that involve other nodes. On every node, `loader.py` builds images from the
committed batches. On the leader, `active_controller.py` executes the commands listed in `controller/requests.py`.
"""
