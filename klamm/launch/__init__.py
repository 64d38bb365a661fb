"""Starts a node or a cluster on this machine, for `klamm start` and for `klamm.testing`.

Begin with `spec.py`: a `ClusterSpec` describes what the user wants. `plan.py` checks it against the data directory
(`directories.py`) and turns it into one `NodePlan` for each node. `runner.py` starts and stops the nodes together,
either in this process (`node.py`, the one place that assembles a node) or each in a child process (`child.py`).

A node imports these parts on first use: the coordinators, each newer group type, the follower fetchers, the cleaner's
passes, crash recovery, and the rarely used parts of the controller. A late import must work even if the process has run
out of file descriptors, so `system/descriptors.py` keeps some in reserve.
"""
