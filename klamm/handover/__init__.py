"""`klamm cluster hand-over`: moves a running cluster to new nodes. `new_nodes.py` designs these."""
