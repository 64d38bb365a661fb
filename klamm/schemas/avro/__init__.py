"""Parses, prints and compares Avro schemas, with the results and messages of Avro for Java 1.12.

Begin with `kind.py`.
"""
