"""All log file I/O goes through the `Disk` interface, which has a real and an in-memory implementation.

Begin with `disk.py`. `log_dir.py` is one log directory, with the state that its logs share. `staged_disk.py` keeps
a refused startup from changing any file. `sync_group.py` lets many files share macOS's slow syncs.
"""
