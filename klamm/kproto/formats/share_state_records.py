"""Records of __share_group_state (KIP-932): the delivery state of share partitions.

In the log, a key begins with its int16 record type, and a value with its int16 version. A share partition's state is
stored as a snapshot record followed by update records.
"""

from __future__ import annotations

from klamm.kproto.schema import Message, Struct, int8, int16, int32, int64, string, uuid, v


class ShareSnapshotKey(Message, key=0, versions="0"):
    """Record type 0: the whole state of a share partition."""

    group_id: string
    topic_id: uuid
    partition: int32


class ShareSnapshotValue(Message, key=0, versions="0", flexible="0+"):
    """A share partition's start offset, and the delivery state of the records from that offset on.

    `snapshot_epoch` counts the snapshots. `state_epoch` is the epoch in which the state was initialized.
    `delivery_state` is 0 for available, 2 for acknowledged and 4 for archived.
    """

    snapshot_epoch: int32
    state_epoch: int32
    leader_epoch: int32
    start_offset: int64
    delivery_complete_count: int32 = v(default=-1, tag=0)
    create_timestamp: int64
    write_timestamp: int64
    state_batches: list[StateBatch]

    class StateBatch(Struct):
        first_offset: int64
        last_offset: int64
        delivery_state: int8
        delivery_count: int16


class ShareUpdateKey(Message, key=1, versions="0"):
    """Record type 1: the changes to a share partition's state since its last snapshot."""

    group_id: string
    topic_id: uuid
    partition: int32


class ShareUpdateValue(Message, key=1, versions="0", flexible="0+"):
    """The changes to a share partition's state. `start_offset` is -1 if it has not changed."""

    snapshot_epoch: int32
    leader_epoch: int32
    start_offset: int64
    delivery_complete_count: int32 = v(default=-1, tag=0)
    state_batches: list[StateBatch]

    class StateBatch(Struct):
        first_offset: int64
        last_offset: int64
        delivery_state: int8
        delivery_count: int16
