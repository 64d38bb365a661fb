"""Kafka's server-side assignors: pure functions that compute each member's partitions.

Begin with `group_spec.py`. The results are identical to Kafka's, which requires imitating the iteration order of Java's
maps (`java_order.py`).
"""
