"""The `end_transaction` control."""

from __future__ import annotations

from typing import TYPE_CHECKING

from klamm.client import transactions
from klamm.control.errors import CONFLICT, NOT_FOUND, ControlError
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError

if TYPE_CHECKING:
    from klamm.control import results
    from klamm.control.call import ControlCall
    from klamm.control.node_context import NodeContext
    from klamm.runtime.steps import Work


async def end_transaction(call: ControlCall, *, transactional_id: str, commit: bool) -> results.EndedTransaction:
    transaction = await call.retry(lambda: call.run_on_any_broker(_open_transaction, transactional_id))
    await call.retry(lambda: call.run_on_any_broker(_end, transaction, commit))
    return {"transactional_id": transactional_id, "state": "committed" if commit else "aborted"}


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
    return context.run(transactions.end(transaction, is_commit=is_commit))
