"""Builds and controls the client programs that are written in other languages. Begin with `program.py`."""
