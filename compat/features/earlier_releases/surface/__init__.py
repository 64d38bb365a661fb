"""Checks that the checkout has klamm's whole public surface, as `recorded.txt` lists it.

Begin with `__main__.py`. `entries.py` defines the list's format and what breaks an entry. `reading.py` derives the
entries of a tree: `probes/` imports its klamm, and `sources.py`, `java.py`, `node.py` and `go.py` read its files.
"""
