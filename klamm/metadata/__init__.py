"""The cluster metadata (KRaft): `raft/` replicates its log, `controller/` writes it, and `image/` holds the result.

Begin with `node_metadata.py`, through which the server uses all three.
"""
