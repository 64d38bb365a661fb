"""These suites check that klamm and real Kafka read, repair and compact the same files with the same result.

Begin with `directory.py`, a data directory on which either broker can run. `builder.py` fills it, and `reading.py`
reads everything that clients can request about it; both use the real clients of `librdkafka.py`.
"""
