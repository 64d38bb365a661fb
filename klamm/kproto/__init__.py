"""Kafka's wire format: messages, frames, record batches and error codes. Nothing here does I/O.

Begin with `schema.py`, which explains how a class declares a message, and `records.py` for batches.

A class body declares a message for all its versions (`schema.py`, `fields.py`). On first use, each version's encoder
and decoder is compiled to straight-line Python (`codec.py`), and the generated source appears in tracebacks. Compiling
adds to startup time, so the generated code covers only the usual cases. Long values call a helper, tagged fields are
compiled when a message first has one, and an encoder diagnoses an invalid value only after it has failed.
"""
