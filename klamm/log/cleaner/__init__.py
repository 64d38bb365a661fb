"""Log compaction: removes records that a later record with the same key has replaced (klamm/log/README.md).

Begin with `log_cleaner.py`, which schedules the logs on the cleaner threads. `cleaning.py` runs one pass over a log,
and `batch_cleaner.py` decides what that pass keeps.

For larger logs, the pass runs in a child process.
"""
