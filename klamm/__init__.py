"""klamm is a Kafka-compatible server in Python.

ARCHITECTURE.md has a map of the packages. For tests, begin with `klamm.testing`.
"""

__version__ = "0.7.0"
