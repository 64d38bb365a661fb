"""Fetch requests of consumers and followers wait for records and keep sessions here.

Begin with the handler, `handlers/fetch.py`, and then `waiting_fetch.py`.
"""
