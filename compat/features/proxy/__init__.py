"""Replays client sessions on klamm and on Kafka. `klamm proxy` recorded them between real clients and real Kafka.

Begin with `test_sessions.py`. `record.py` updates the recordings.
"""
