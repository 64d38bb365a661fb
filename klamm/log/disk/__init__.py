"""The files of the log go through one interface, `Disk` in `disk.py`.

The real disk, a disk in memory and a disk that fails by seed implement it.
"""
