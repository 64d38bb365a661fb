"""Brokers and clusters of klamm and of real Kafka behind one interface, for all other folders.

Begin with `targets.py`.
"""
