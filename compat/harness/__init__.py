"""Starts brokers and clusters of klamm and real Kafka behind one interface, for all other folders.

Begin with `targets.py` for one broker and `cluster.py` for several. `connection.py` prepares them for a test.
"""
