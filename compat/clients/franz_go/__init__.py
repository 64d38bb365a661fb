"""Tests with franz-go, a Go client. Begin with `suite.py`."""
