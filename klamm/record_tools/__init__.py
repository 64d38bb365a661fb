"""Decodes, filters and copies records, for the console and for the commands.

Begin with the grammar in `filter_syntax.py`, and then `record_filter.py`. `selection.py` applies a filter to consumed
records, and `copying.py` sends them on.
"""
