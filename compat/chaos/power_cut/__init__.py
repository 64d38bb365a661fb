"""Power cuts on a real file system: XFS on a loop device is shut down under a broker that is at work.

Begin with `volume.py`. `synced.py` and `recovery_point.py` are the two workloads, and `__main__.py` runs them.
"""
