"""Log compaction removes the records that later ones have replaced (docs/internals/storage.md).

Begin with `log_cleaner.py`, which chooses the logs and the threads; `cleaning.py` is one pass over a log.
"""
