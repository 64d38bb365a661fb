"""Tests with old releases of Kafka's Java clients. Begin with `suite.py`."""
