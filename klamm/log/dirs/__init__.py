"""Manages a node's log directories and the partitions in them. Each directory can fail on its own.

Begin with `log_dirs.py`. At startup, `scan.py` only reads, and then `loading.py` opens the logs.
"""
