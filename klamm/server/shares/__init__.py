"""The leader of a partition gives its records to the members of share groups (KIP-932).

Begin with `share_partition.py`; `delivery.py` has the states of the records.
"""
