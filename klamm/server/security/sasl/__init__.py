"""SASL authentication of clients and nodes.

Begin with `server.py`, which runs the exchange on a connection. `mechanisms.py` creates the mechanisms from the
settings.
"""
