"""The group coordinator, which stores groups and their offsets in `__consumer_offsets`.

Begin with `group.py`, the interface of all group types, and `group_shard.py`. Each group type has a subpackage.
`epoch_group.py` holds the code that consumer, share and streams groups have in common. To keep startup fast, those
three subpackages are imported only when a request or record needs them.

Requests reach them through `consumer_groups.py`, `share_groups.py` and `streams_groups.py`, which find the shard.

The `Group` interface is all that offsets, listings and deletions use. In the test profile, `heartbeats.py` holds a
heartbeat response until `heartbeat_waiters.py` reports a change, so members learn of a new assignment at once.
"""

GROUP_METADATA_TOPIC = "__consumer_offsets"
