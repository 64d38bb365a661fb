"""The REST API has the most used parts of Confluent's REST Proxy, and a way to read records. It is imported only if it
is on.

Begin with `api.py`, which has the paths. Each parses its request, runs operations of `klamm.client`, and formats the
result.
"""
