"""Java clients process records exactly once while brokers and clients are killed. Begin with `workload.py`."""
