"""The group coordinator keeps groups and their offsets, on the partitions of `__consumer_offsets`.

Begin with `group.py`, the interface of all types of groups, and `group_shard.py`. Each type has a folder;
`epoch_group.py` has what the three newer types share. They are imported with their first request or record.
"""

GROUP_METADATA_TOPIC = "__consumer_offsets"
