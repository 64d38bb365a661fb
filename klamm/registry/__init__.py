"""A Schema Registry with Confluent's HTTP API and storage format. It is imported only if it is enabled.

Begin with `state.py`, which builds the state from the records of the topic `_schemas`. `schema_store.py` executes
commands on that topic's leader. If the leader runs no registry, `remote_store.py` executes them on another node.
"""
