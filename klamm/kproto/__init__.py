"""Kafka's wire format: messages, frames, record batches and error codes. Nothing here does I/O.

Begin with `schema.py`, which explains how a class declares a message, and `records.py` for batches.
"""
