"""EndTxn (API 26): commit or abort a transaction (KIP-98)."""

from __future__ import annotations

from klamm.kproto.schema import Message, int16, int32, int64, string, v


class EndTxnRequest(Message, key=26, versions="0-5", flexible="3+"):
    """End the open transaction. It is committed if `committed` is true, and otherwise aborted."""

    transactional_id: string
    producer_id: int64
    producer_epoch: int16
    committed: bool


class EndTxnResponse(Message, key=26, versions="0-5", flexible="3+"):
    """Confirms that the coordinator has logged the outcome. The markers are written to the partitions afterwards.

    v5 adds the producer id and epoch for the next transaction, because every transaction then bumps the epoch
    (KIP-890). Both are -1 on error.
    """

    throttle_time_ms: int32 = 0
    error_code: int16
    producer_id: int64 = v("5+", default=-1, ignorable=True)
    producer_epoch: int16 = v("5+", default=-1, ignorable=True)
