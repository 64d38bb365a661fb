"""InitProducerId (API 22): an id for an idempotent or transactional producer."""

from __future__ import annotations

from klamm.kproto.schema import Message, int16, int32, int64, string, v


class InitProducerIdRequest(Message, key=22, versions="0-6", flexible="2+"):
    """Request a new producer id, or a higher epoch for the producer id of a `transactional_id`.

    `transactional_id` is null for a producer that is only idempotent, and any broker can serve such a request. A
    transactional producer sends the request to its coordinator. The coordinator fences earlier producers, and aborts
    transactions that stay open for longer than `transaction_timeout_ms`.

    v3 adds the producer's current id and epoch, which are -1 if it has none (KIP-360). v6 adds two-phase commit, and is
    still unstable (KIP-939).
    """

    transactional_id: string | None
    transaction_timeout_ms: int32
    producer_id: int64 = v("3+", default=-1)
    producer_epoch: int16 = v("3+", default=-1)
    enable2_pc: bool = v("6+", default=False)
    keep_prepared_txn: bool = v("6+", default=False)


class InitProducerIdResponse(Message, key=22, versions="0-6", flexible="2+"):
    """The producer id and epoch, or -1 on error.

    CONCURRENT_TRANSACTIONS means that the previous transaction is still completing, and the client should retry. v6
    adds the producer id and epoch of a prepared transaction that the client asked to keep (KIP-939).
    """

    throttle_time_ms: int32 = v(default=0, ignorable=True)
    error_code: int16
    producer_id: int64 = -1
    producer_epoch: int16
    ongoing_txn_producer_id: int64 = v("6+", default=-1)
    ongoing_txn_producer_epoch: int16 = v("6+", default=-1)
