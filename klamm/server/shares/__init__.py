"""Share groups on the partition leader, which hands out records to group members and tracks them (KIP-932).

Begin with `share_partition.py`. `delivery.py` tracks the record states, and `acquiring.py` decides which records a
member gets.
"""
