"""DescribeTransactions and ListTransactions."""

from __future__ import annotations

from collections.abc import Callable
from itertools import groupby
from operator import itemgetter

from klamm.coordinators.transactions.transaction import STATES, Transaction
from klamm.kproto import errors
from klamm.kproto.messages.describe_transactions import DescribeTransactionsResponse
from klamm.kproto.messages.list_transactions import ListTransactionsRequest, ListTransactionsResponse

DescribedTransaction = DescribeTransactionsResponse.TransactionState
ListedTransaction = ListTransactionsResponse.TransactionState


def described_error(transactional_id: str, code: int) -> DescribedTransaction:
    return DescribedTransaction(
        error_code=code,
        transactional_id=transactional_id,
        transaction_state="",
        transaction_timeout_ms=0,
        transaction_start_time_ms=0,
        producer_id=0,
        producer_epoch=0,
        topics=[],
    )


def described(transactional_id: str, transaction: Transaction | None) -> DescribedTransaction:
    """Build the DescribeTransactions entry for one id."""
    if transaction is None:
        return described_error(transactional_id, errors.TRANSACTIONAL_ID_NOT_FOUND)
    return DescribedTransaction(
        error_code=errors.NONE,
        transactional_id=transactional_id,
        transaction_state=transaction.state.text,
        transaction_timeout_ms=transaction.timeout_ms,
        transaction_start_time_ms=transaction.start_ms,
        producer_id=transaction.producer_id,
        producer_epoch=transaction.producer_epoch,
        topics=[
            DescribedTransaction.TopicData(topic=topic, partitions=[index for _, index in rows])
            for topic, rows in groupby(sorted(transaction.partitions), itemgetter(0))
        ],
    )


def transaction_filter(
    request: ListTransactionsRequest, age_ms: Callable[[int], int]
) -> tuple[Callable[[Transaction], bool], list[str]]:
    """Return a predicate for the request's filters, and the names in its state filter that are not valid states.

    The predicate applies all filters except for the regex on transactional ids.
    """
    states = {STATES[name] for name in request.state_filters if name in STATES}
    unknown = list(dict.fromkeys(name for name in request.state_filters if name not in STATES))
    producer_ids, duration_ms = frozenset(request.producer_id_filters), request.duration_filter

    def matches(transaction: Transaction) -> bool:
        return (
            (not producer_ids or transaction.producer_id in producer_ids)
            and (not request.state_filters or transaction.state in states)
            # As in Kafka, an id without a transaction has a start time of -1, and so a long duration.
            and (duration_ms < 0 or age_ms(transaction.start_ms) > duration_ms)
        )

    return matches, unknown


def listed(transactional_id: str, transaction: Transaction) -> ListedTransaction:
    return ListedTransaction(
        transactional_id=transactional_id,
        producer_id=transaction.producer_id,
        transaction_state=transaction.state.text,
    )
