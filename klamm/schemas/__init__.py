"""Avro, JSON Schema and Protobuf, for the Schema Registry, the REST API, the console, commands and controls.

`parsed.py` is the interface of schemas. Each kind has a folder, with its parser, printer and comparison.
"""
