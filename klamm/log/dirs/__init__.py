"""Manages a node's log directories and the partitions in them. Each directory can fail on its own.

Begin with `log_dirs.py`. `scan.py` and `loading.py` run at startup.
"""
