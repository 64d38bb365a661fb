"""Partition storage, in Kafka's on-disk format.

Begin with `partition/partition_log.py`. It builds on `segment/`, `producers/` and `disk/`. `dirs/` manages all logs of
a node, `cleaner/` compacts them, and `tools/` reads them offline. `state_machine.py` is the base for state that is
replicated through a log.

`LogDirs` holds a node's log directories and their partitions. If a directory fails, only that directory goes offline. A
`PartitionLog` is a list of segments plus the leader epoch and producer state. It belongs to the event loop. Only the
classes of `partition/` that hold its state change it, and the C code that mirrors them; `tests/test_tidy.py` checks the
Python code. Truncation changes the state in memory at once, and the files later on a thread.

Syncs run on a few threads, in order for each partition. The recovery point never exceeds the synced offset.

A disk error takes its log directory offline, with two exceptions: the process has no free file descriptor, or Windows
refuses to rename or remove a file that is in use. For these, `LogDir.fail` returns `TryLater`, and the caller retries
later. If one of several related renames is refused, `rename_all` undoes the others.
"""
