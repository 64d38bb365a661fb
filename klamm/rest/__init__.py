"""The REST API: the most used parts of Confluent's REST Proxy, plus a route for reading records.

The package is imported only if the API is enabled. Begin with `api.py`, which lists the routes. Each route parses its
request, runs operations from `klamm.client`, and formats the result.
"""
