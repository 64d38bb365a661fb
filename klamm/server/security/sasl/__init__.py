"""Clients and nodes authenticate with SASL.

Begin with `server.py`, the exchange on a connection; `mechanisms.py` creates the mechanisms from the settings.
"""
