"""This program records what a real controller decides: its responses, and the records in its metadata log.

Begin with `recorder.py`; `stories.py` has the requests.
"""
