"""Membership and assignment of share groups (KIP-932), whose members consume the same partitions cooperatively.

Begin with `share_heartbeat.py`. `server/shares/` delivers the records, and `coordinators/shares/` stores their delivery
state.
"""
