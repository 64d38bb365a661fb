"""`klamm cluster hand-over` migrates a running cluster from klamm to Kafka, or back.

New nodes join the cluster, the replicas and the controller quorum move to them, and the old nodes leave. Begin with
`steps.py`. `plan.py` decides which nodes leave and which stay, `preflight.py` checks the preconditions, and
`new_nodes.py` chooses the new nodes and their settings. `server/decommission.py` shuts a leaving klamm node down.
"""
