"""The active controller decides on commands, which produce records and responses.

Begin with `requests.py`, the table of commands, and `controller.py`.
"""
