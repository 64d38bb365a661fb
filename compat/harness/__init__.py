"""This package starts brokers and clusters of klamm and of real Kafka behind one interface, for all other folders.

Begin with `targets.py` for one broker and `cluster.py` for several. `connection.py` sets them up for a test.
"""
