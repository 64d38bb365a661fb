"""Tests with Spring for Apache Kafka. Begin with `suite.py`."""
