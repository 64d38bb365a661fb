"""The Schema Registry has Confluent's HTTP API and record format. It is imported only if it is switched on.

Begin with `state.py`, which applies the records of `_schemas`. `schema_store.py` runs the commands on that topic's
leader, and `remote_store.py` elsewhere if the leader has no registry.
"""
