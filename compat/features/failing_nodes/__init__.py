"""Tests the controls that pause and isolate a node: against Kafka, and on known bugs of client libraries.

Begin with `trial.py`.
"""
