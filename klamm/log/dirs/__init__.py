"""The log directories of a node hold its partitions, and fail one by one.

Begin with `log_dirs.py`; `scan.py` and `loading.py` run at the start.
"""
