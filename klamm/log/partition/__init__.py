"""A partition's log: a list of segments, with the leader epochs and the producer state.

Begin with `partition_log.py`. `recovery.py` opens a log.
"""
