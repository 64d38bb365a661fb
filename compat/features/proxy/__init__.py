"""Replays client sessions against klamm and Kafka. The sessions were recorded on real Kafka with `klamm proxy`.

Begin with `test_sessions.py`. `record.py` updates the recordings.
"""
