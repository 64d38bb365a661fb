"""The controls that return a cluster to an earlier state while clients stay connected: `reset` and `restore`.

Both follow the same steps:

- Open transactions get time to finish (`rollback/open_transactions.py`).
- All client requests are held, which means that brokers pause them (`rollback/hold.py`).
- Requests that are on their way to the controller finish (`rollback/pending_requests.py`), or end with their nodes.
- The state is replaced, including what the nodes have only in memory (`rollback/node_memory.py`).
- What connected clients remember is copied into the new state, such as sequence numbers (`rollback/sequences.py`) and
  schema ids (`rollback/schema_ids.py`).
- The held requests continue, but expelled members cannot commit until they rejoin (`rollback/commit_fence.py`),
  and neither can transactions with old input (`rollback/transaction_fence.py`).

Begin with `reset.py`.

Clients also remember epochs, which `recreated_topics.py` and `restore_fixups.py` carry over. A restore moves the
clients' sockets to the new nodes (`client_connections.py`). A broker that restarts later holds its clients until it has
received the same state (`ControlledCluster.repeated`).
"""
