"""These programs record facts with real Kafka, for tests/data.

Begin with `release/`.
"""
