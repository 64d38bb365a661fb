"""klamm on Windows and on other file systems, as far as a Linux machine can show it.

Begin with `test_main_paths.py`, which runs on any system. `test_wine.py` runs it and other suites with the Python for
Windows that `wine.py` sets up, and `test_exfat.py` on a real file system that ignores case.
"""
