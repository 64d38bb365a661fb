"""Decodes, filters and copies records, for the console and for the commands.

Begin with the grammar in `filter_syntax.py`, and then `filter_compiler.py`. `selection.py` applies a filter to
consumed records, and `copying.py` sends them on.
"""
