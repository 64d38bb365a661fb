"""DescribeTransactions (API 65): the state of transactions (KIP-664)."""

from __future__ import annotations

from klamm.kproto.schema import Message, Struct, int16, int32, int64, string


class DescribeTransactionsRequest(Message, key=65, versions="0", flexible="0+"):
    """The transactional ids to describe. The receiving broker must be their coordinator."""

    transactional_ids: list[string]


class DescribeTransactionsResponse(Message, key=65, versions="0", flexible="0+"):
    """The state, producer and partitions of each transaction.

    `transaction_state` is Empty, Ongoing, PrepareCommit, PrepareAbort, CompleteCommit, CompleteAbort, Dead or
    PrepareEpochFence. The start time is in ms since 1970, or -1 outside a transaction.
    """

    throttle_time_ms: int32 = 0
    transaction_states: list[TransactionState]

    class TransactionState(Struct):
        error_code: int16
        transactional_id: string
        transaction_state: string
        transaction_timeout_ms: int32
        transaction_start_time_ms: int64
        producer_id: int64
        producer_epoch: int16
        topics: list[TopicData]

        class TopicData(Struct):
            topic: string
            partitions: list[int32]
