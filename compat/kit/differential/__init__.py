"""Differential tests: sends the same raw requests to two brokers and compares every response.

A case (`cases/`) is a function that sends requests through a `Run`. Each response is normalized by
`klamm.proxy.normalize` and must then be equal on both brokers, unless `known.py` lists the difference with a reason.
"""
