"""The log of one partition is a list of segments, with its leader epochs and producers.

Begin with `partition_log.py`; `recovery.py` opens a log.
"""
