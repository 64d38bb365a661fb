"""Sessions of real clients, which `klamm proxy` has recorded with real Kafka, are replayed on both brokers.

Begin with `test_sessions.py`; `record.py` records them again.
"""
