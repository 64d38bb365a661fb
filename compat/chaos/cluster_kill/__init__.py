"""Nodes of a cluster are killed or paused under load, and the time to recover is measured. Begin with `__main__.py`."""
