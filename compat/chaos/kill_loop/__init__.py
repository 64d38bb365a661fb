"""Kills and restarts one broker repeatedly under load. Begin with `__main__.py`."""
