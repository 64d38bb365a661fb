"""A Schema Registry with Confluent's HTTP API and storage format. It is imported only if it is enabled.

Begin with `state.py`, which builds the state from the records of the topic `_schemas`. `schema_store.py` executes
commands on that topic's leader. The registries on other brokers forward to that one.

If the leader runs no registry, each registry reads and writes the topic as a client (`remote_store.py`). It derives a
batch's producer id from the expected offset, so that only one of two competing batches is appended.
"""
