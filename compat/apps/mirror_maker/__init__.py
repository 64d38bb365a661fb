"""Tests with MirrorMaker 2. Begin with `suite.py`."""
