"""Tests with aiokafka. Begin with `suite.py`."""
