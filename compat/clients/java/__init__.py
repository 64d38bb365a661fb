"""Tests with Kafka's own Java clients and command line tools. Begin with `suite.py`."""
