"""Starts brokers and clusters of klamm and real Kafka behind one interface, for use by all tests in `compat/`.

Begin with `targets.py` for a single broker, and `cluster.py` for a cluster. `connection.py` has helpers for test setup,
such as creating topics.
"""
