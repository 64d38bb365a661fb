"""Takes requests from connections to their handlers, and sends requests to other nodes.

Begin with `api_table.py`, then `call.py` for the steps of a request. `dispatch.py` has their shortcut.
"""
