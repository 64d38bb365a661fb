"""Avro, JSON Schema and Protobuf support for the Schema Registry, the REST API, the console, the CLI and controls.

Begin with `parsed.py` for schemas, and with `lookup.py` for serializing keys and values. Each schema type has a
subpackage with its own parser, printer and compatibility check, and a `values.py` that wraps a third-party library.
"""
