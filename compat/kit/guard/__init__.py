"""Protects the existing data on a server that the kit did not start.

A test run may change only resources whose names start with its unique prefix, and it deletes them afterwards.
`rules.py` decides whether a request is allowed. `client.py` sends all requests to such a server: test cases call it
directly, and client libraries reach it through the proxy in `gate.py`. `cleanup.py` deletes the run's resources.
"""
