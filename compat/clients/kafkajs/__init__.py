"""Tests with kafkajs, a Node client. Begin with `suite.py`."""
