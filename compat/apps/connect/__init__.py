"""Tests with Kafka Connect. Begin with `suite.py`."""
