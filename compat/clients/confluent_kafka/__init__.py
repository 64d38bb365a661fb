"""Tests with confluent-kafka, the Python binding of librdkafka. Begin with `suite.py`."""
