"""Consumers read from the replica in their own rack (KIP-392), in `test_racks.py`."""
