"""Replays client sessions against klamm and Kafka. `klamm proxy` recorded them between real clients and real Kafka.

Begin with `test_sessions.py`. `record.py` updates the recordings.
"""
