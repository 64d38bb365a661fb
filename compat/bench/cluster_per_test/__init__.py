"""Measures what a cluster for each test costs in Go, Node and Java. Begin with `__main__.py`."""
