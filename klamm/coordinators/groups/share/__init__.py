"""Membership and assignment of share groups (KIP-932), whose members consume the same partitions cooperatively.

Begin with `share_heartbeat.py`. `server/shares/` delivers the records, and `coordinators/shares/` stores their delivery
state.

The group coordinator keeps the members, the assignments, and the list of partitions that have state in the share
coordinator. It records each request to the share coordinator before `server/shares/state_client.py` sends it, so that
another broker can continue after a failure.
"""
