"""`klamm cluster hand-over`: moves a running cluster from klamm to Kafka, or back.

Begin with `steps.py`. `plan.py` decides which nodes leave and which stay, and `preflight.py` what is in the way.
`new_nodes.py` designs the new nodes and their settings. A leaving klamm does its own part in `server/decommission.py`.
"""
