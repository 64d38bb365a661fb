"""Each API has one handler module, whose docstring lists the changes of its versions.

Begin with `network/api_table.py`, which says how each one is called.
"""
