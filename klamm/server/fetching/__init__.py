"""Support for Fetch requests of consumers and followers: fetch sessions, and waiting for records.

Begin with the handler, `handlers/fetch.py`, and then read `waiting_fetch.py`.
"""
