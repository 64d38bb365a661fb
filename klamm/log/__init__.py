"""The partitions of a node on disk, in Kafka's own files.

Begin with `partition/partition_log.py`. It builds on `segment/`, `producers/` and `disk/`; `dirs/` has all logs of a
node, `cleaner/` compacts them, and `tools/` reads them offline. `state_machine.py` is the pattern for state that is
replicated through a log.
"""
