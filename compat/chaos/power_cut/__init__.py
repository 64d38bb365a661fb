"""Simulates power cuts on a real file system, by shutting down XFS on a loop device while a broker writes to it.

Begin with `volume.py`. `synced.py` and `recovery_point.py` are the two workloads, and `__main__.py` runs them.
"""
