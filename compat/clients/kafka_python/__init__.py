"""Tests with kafka-python. Begin with `suite.py`."""
