"""AddOffsetsToTxn (API 25): announce that a transaction will commit a group's offsets (KIP-98)."""

from __future__ import annotations

from klamm.kproto.schema import Message, int16, int32, int64, string


class AddOffsetsToTxnRequest(Message, key=25, versions="0-4", flexible="3+"):
    """Add the group's __consumer_offsets partition to the transaction."""

    transactional_id: string
    producer_id: int64
    producer_epoch: int16
    group_id: string


class AddOffsetsToTxnResponse(Message, key=25, versions="0-4", flexible="3+"):
    """An error code. From v4, the code can be TRANSACTION_ABORTABLE (KIP-890)."""

    throttle_time_ms: int32 = 0
    error_code: int16
