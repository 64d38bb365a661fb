"""This program follows a new release of Kafka: it records the facts, shows what changed, and writes them into klamm.

Begin with `__main__.py`, which has the steps.
"""
