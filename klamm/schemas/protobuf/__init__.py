"""Parses, prints and compares Protobuf schemas and descriptors, with the results of Confluent's registry.

Begin with `kind.py`.
"""
