"""The metadata of a cluster is a replicated log: `raft/` keeps it, `controller/` writes it, and `image/` reads it.

Begin with `node_metadata.py`, through which the server uses all three.
"""
