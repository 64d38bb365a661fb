"""Kafka's schemas other than requests and responses: records of internal topics, state files and embedded protocols.

For example, `formats/metadata_records.py` declares the records of `__cluster_metadata`. `catalog.py` finds each class
by name.
"""
