"""Partition storage, in Kafka's on-disk format.

Begin with `partition/partition_log.py`. It builds on `segment/`, `producers/` and `disk/`. `dirs/` manages all logs of
a node, `cleaner/` compacts them, and `tools/` reads them offline. `state_machine.py` is the base for state that is
replicated through a log.
"""
