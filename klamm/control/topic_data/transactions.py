"""The `end_transaction` control. It fences an application's producer, which may still be running."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from klamm.client import transactions
from klamm.control.errors import CONFLICT, NOT_FOUND, ControlError
from klamm.control.node_context import TRANSACTIONAL_ID_PREFIX
from klamm.control.requests.producers import is_producer_connected
from klamm.control.tracking.ledger import add_trigger
from klamm.findings import Finding, Kind, in_test
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError

if TYPE_CHECKING:
    from klamm.control import results
    from klamm.control.call import ControlCall
    from klamm.control.node_context import NodeContext
    from klamm.runtime.steps import Work

_ENDED_MEANWHILE: Final = (errors.INVALID_PRODUCER_ID_MAPPING, errors.INVALID_TXN_STATE, errors.PRODUCER_FENCED)


async def end_transaction(call: ControlCall, *, transactional_id: str, commit: bool) -> results.EndedTransaction:
    # This is checked first, because a producer may disconnect as soon as it is fenced.
    is_risky = commit and _is_of_application(transactional_id) and Kind.PARTIAL_COMMIT not in call.allowed
    if is_risky and await is_producer_connected(call, transactional_id):
        await call.retry(lambda: call.run_on_any_broker(_open_transaction, transactional_id))
        text = (
            f"the producer of {transactional_id} is still connected, so a commit could publish only a part of its "
            "transaction, which Kafka never does. Kill the application first, or pass commit=false"
        )
        raise ControlError(CONFLICT, in_test(Finding(Kind.PARTIAL_COMMIT, text)), prefix="end_transaction: ")
    transaction = await call.retry(lambda: call.run_on_any_broker(_open_transaction, transactional_id))
    await call.retry(lambda: call.run_on_any_broker(_end, transaction, commit))
    add_trigger(call)
    return {"transactional_id": transactional_id, "state": "committed" if commit else "aborted"}


def _is_of_application(transactional_id: str) -> bool:
    return not transactional_id.startswith(TRANSACTIONAL_ID_PREFIX)


# -- inside a broker --


def _open_transaction(context: NodeContext, name: str) -> Work[transactions.Transaction]:
    try:
        transaction = yield from context.run(transactions.describe(name))
    except KafkaError as error:
        if error.code != errors.TRANSACTIONAL_ID_NOT_FOUND:
            raise
        ongoing = ", ".join(sorted((yield from context.run(transactions.list_ongoing())))[:10])
        known = f"these have an open transaction: {ongoing}" if ongoing else "no transaction is open"
        raise ControlError(NOT_FOUND, f"there is no transactional id {name}; {known}") from None
    if transaction.state != transactions.ONGOING:
        raise ControlError(CONFLICT, f"{name} has no open transaction: its state is {transaction.state}")
    return transaction


def _end(context: NodeContext, transaction: transactions.Transaction, is_commit: bool) -> Work[None]:
    name = transaction.transactional_id
    end = transactions.end_and_fence if _is_of_application(name) else transactions.end
    try:
        yield from context.run(end(transaction, is_commit=is_commit))
    except KafkaError as error:
        if error.code not in _ENDED_MEANWHILE:
            raise
        raise ControlError(CONFLICT, f"{name} has no open transaction: it has ended during this call") from None
