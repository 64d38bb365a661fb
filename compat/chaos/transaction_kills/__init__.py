"""Exactly-once processing while the broker is killed."""
