"""The files of the log go through one interface, `Disk`: the real disk, one in memory, or one that fails by seed.

Begin with `disk.py`. `log_dir.py` is one log directory on a disk, with what its logs share.
"""
