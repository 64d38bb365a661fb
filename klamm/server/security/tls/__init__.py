"""TLS for listeners and for connections between nodes, using Kafka's key stores and settings.

Begin with `context.py`. `stores.py` reads the files.
"""
