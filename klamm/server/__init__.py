"""A node serves the Kafka protocol as a broker, a controller, or both.

Begin with `node.py`, which starts and stops it, and `broker.py`, which has the objects that handlers use.
"""
