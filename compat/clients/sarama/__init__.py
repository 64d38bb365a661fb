"""Tests with sarama, a Go client. Begin with `suite.py`."""
