"""klamm: a Kafka-compatible server in Python."""

__version__ = "0.2.0"
