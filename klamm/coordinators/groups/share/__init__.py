"""The members of a share group (KIP-932) read the same partitions together. This is the group's part of it.

Begin with `share_heartbeat.py`. `server/shares/` delivers the records, and `coordinators/shares/` stores their state.
"""
