"""Clusters at the feature levels of older releases write the same records as Kafka, and accept its nodes.

Begin with `test_releases.py` for the records and `test_joining.py` for the nodes.
"""
