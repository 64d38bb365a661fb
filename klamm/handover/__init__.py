"""`klamm cluster hand-over` migrates a running cluster from klamm to Kafka, or back.

New nodes join the cluster, the replicas and the controller quorum move to them, and the old nodes leave. Begin with
`steps.py`. `plan.py` decides which nodes leave and which stay, `preflight.py` checks the preconditions, and
`new_nodes.py` chooses the new nodes and their settings.

Each step in `steps.py` describes the cluster, takes the next action with client operations, and raises `Waiting` until
it has nothing left to do. So an interrupted hand-over can be resumed. Its state is in the cluster: dynamic settings
mark the old nodes, and a marked klamm node exits once it is empty and unregistered (`server/decommission.py`).

`new_nodes.py` derives the new nodes' settings from the old brokers, and `folder.py` stores them. `cordons.py` keeps new
topics off brokers that have only just joined. `local_nodes.py` starts the new nodes through `system/detached.py`, where
a lock on a node's log file shows whether it is running.
"""
