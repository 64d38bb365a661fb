"""Tests with Kafka Streams. Begin with `suite.py`."""
