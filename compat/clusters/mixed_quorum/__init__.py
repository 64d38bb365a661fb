"""Nodes of klamm and of real Kafka form one cluster, and take over from each other.

Begin with `test_takeover.py` for controllers and `test_coordinators.py` for brokers.
"""
