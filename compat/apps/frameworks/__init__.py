"""Smoke tests of Quix Streams, FastStream, Faust and Spark. Begin with `suite.py`."""
