"""Protects a server that the kit did not start: a run changes only what has its prefix, and removes that afterwards.

`rules.py` decides about each request. `client.py` is the only client that sends requests to such a server; cases use it
directly, and client libraries through the proxy of `gate.py`. `cleanup.py` removes what a run has created.
"""
