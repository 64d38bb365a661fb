"""A disk fills up, becomes read-only, fails or vanishes, and clients must see the same with klamm as with Kafka.

Begin with `scenarios.py`.
"""
