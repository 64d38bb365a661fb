"""Starts a node or a cluster on this machine, for `klamm start` and for `klamm.testing`.

Begin with `spec.py`: a `ClusterSpec` describes what the user wants. `plan.py` checks it against the data directory
(`directories.py`) and turns it into one `NodePlan` for each node. `runner.py` starts and stops the nodes together,
either in this process (`node.py`, the one place that assembles a node) or each in a child process (`child.py`).
"""
