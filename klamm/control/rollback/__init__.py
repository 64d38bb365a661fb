"""The controls that return a cluster to an earlier state while clients stay connected: `reset` and `restore`.

Both follow the same steps. Open transactions get time to finish (`rollback/open_transactions.py`), and then all client
requests are held (`rollback/hold.py`). The state is replaced. Before the requests continue, the new state gets what
connected clients remember, such as sequence numbers (`rollback/sequences.py`) and schema ids
(`rollback/schema_ids.py`).

Begin with `reset.py`.
"""
