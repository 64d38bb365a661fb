"""Nodes are stopped and started one after another, and no application sees an error. Begin with `__main__.py`."""
