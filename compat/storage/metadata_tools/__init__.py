"""Kafka's own tools read the metadata log and the snapshots that klamm has written.

Begin with `test_metadata_files.py`.
"""
