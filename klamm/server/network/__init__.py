"""Carries requests from client connections to their handlers, and sends requests to other nodes.

Begin with `api_table.py`, then read `call.py` for the steps of a request. `dispatch.py` has the fast path that skips
those steps when it can.
"""
