"""Share groups on the partition leader, which hands out records to group members and tracks them (KIP-932).

Begin with `share_partition.py`. `delivery.py` tracks the record states, and `acquiring.py` decides which records a
member gets.

A `SharePartition` tracks offset ranges with a common state, never single records. An acknowledgement takes effect once
the share coordinator (`coordinators/shares/`) has stored it. That coordinator writes deltas, and periodically a full
snapshot so that older records can be deleted.
"""
