"""Avro, JSON Schema and Protobuf, for the Schema Registry, the REST API, the console, commands and controls.

Begin with `parsed.py` for schemas, and with `lookup.py` for the keys and values that they describe. Each kind has a
folder with its parser, printer and comparison, and with `values.py` on top of its library.
"""
