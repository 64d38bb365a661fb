"""Kafka's administration tools take the same steps on three klamm nodes and three real ones, with the same output.

Begin with `stories.py`, which has the steps, and `run.py`, which compares them.
"""
