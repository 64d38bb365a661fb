"""Listeners and connections between nodes use TLS with the key stores and settings of Kafka.

Begin with `context.py`; `stores.py` reads the files.
"""
