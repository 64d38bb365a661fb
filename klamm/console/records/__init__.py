"""The console's features for records: browsing, filtering, following, producing and exporting.

Begin with `api.py`, which serves the routes that read records.
"""
