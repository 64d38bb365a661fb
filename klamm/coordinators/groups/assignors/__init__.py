"""Kafka's server-side assignors are pure functions from members and topics to partitions.

Begin with `group_spec.py`. They return what Kafka's return, so they also follow the order of Java's maps
(`java_order.py`).
"""
