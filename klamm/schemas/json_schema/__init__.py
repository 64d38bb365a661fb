"""Parses and compares JSON Schemas, with the results of Confluent's registry.

Begin with `kind.py`.
"""
