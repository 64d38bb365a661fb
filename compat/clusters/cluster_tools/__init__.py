"""Runs Kafka's admin tools on a three-node klamm cluster, and compares their output with that for real Kafka.

Begin with `broker_steps.py`, which has the steps, and `run.py`, which compares the output.
"""
