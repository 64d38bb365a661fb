"""Ends the open transactions before a control runs.

Producers first get time to commit. The transactions that are still open can then be aborted.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any, Final

from klamm.control.errors import NotYet
from klamm.control.node_context import TRANSACTIONAL_ID_PREFIX
from klamm.coordinators.transactions import TRANSACTION_STATE_TOPIC
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError

if TYPE_CHECKING:
    from klamm.control.call import ControlCall
    from klamm.control.node_context import NodeContext
    from klamm.coordinators.transactions.transaction_shard import TransactionShard
    from klamm.log.state_machine import Decision

GRACE_MS: Final = 1000
"""The maximum age of an open transaction that a control waits for. An older transaction is aborted instead."""


async def drain_transactions(call: ControlCall, limit_ms: float, max_age_ms: float) -> None:
    """Stop new transactions from beginning, and give the open ones time to commit or abort.

    Waits for at most `limit_ms`, and ignores transactions older than `max_age_ms`. Until the control resumes client
    requests, a producer that tries to begin a transaction gets CONCURRENT_TRANSACTIONS, which all clients retry.
    """
    clock = call.cluster.clock
    deadline_ms = clock.monotonic_ms() + limit_ms

    async def attempt() -> None:
        views = await call.cluster.run_unless_paused(_pause_and_view)
        if clock.monotonic_ms() >= deadline_ms:
            return
        for ages_ms, _, _ in views:
            for name, age_ms in ages_ms.items():
                if age_ms < max_age_ms and not name.startswith(TRANSACTIONAL_ID_PREFIX):
                    raise NotYet(f"the transaction of {name} is open")
        # While a coordinator moves, no broker knows its transactions. That of an unavailable node may never come back.
        loaded = {index for _, indexes, _ in views for index in indexes}
        if not call.cluster.unavailable_ids and any(len(loaded) < count for _, _, count in views):
            raise NotYet("a transaction coordinator is not available")

    await call.retry(attempt)


async def abort_transactions(call: ControlCall) -> set[str]:
    """Abort the open transactions, which fences their producers, and wait until all transactions have ended.

    Returns the transactional ids of the aborted ones.
    """
    aborted = {name for ages_ms in await call.cluster.run_unless_paused(_pause_transactions) for name in ages_ms}
    await call.retry(lambda: call.run_on_brokers(_abort_transactions))
    return aborted


# -- inside a broker --


def _pause_transactions(context: NodeContext) -> dict[str, float]:
    """Refuse new transactions, and return the age of each open transaction, by transactional id."""
    broker = context.broker
    if not broker.has_transactions:
        return {}
    broker.transactions.is_paused = True
    return {
        name: broker.runtime.kafka_clock.age_ms(shard.transactions[name].start_ms)
        for shard in broker.transactions.runtime.shards
        for name in shard.open_ids
    }


def _pause_and_view(context: NodeContext) -> tuple[dict[str, float], list[int], int]:
    """Return the result of `_pause_transactions`, the state partitions that it covers, and how many exist."""
    broker = context.broker
    topic = broker.metadata.image.topics.by_name.get(TRANSACTION_STATE_TOPIC)
    loaded = broker.transactions.runtime.loaded_indexes if broker.has_transactions else []
    return _pause_transactions(context), loaded, 0 if topic is None else len(topic.partitions)


def _abort_transactions(context: NodeContext) -> None:
    """Abort all open transactions.

    The transactional ids are not deleted, so that producers without an open transaction are not fenced.
    """
    if not context.broker.has_transactions:
        return
    runtime, pending = context.broker.transactions.runtime, []
    if runtime.is_loading:
        raise KafkaError(errors.COORDINATOR_LOAD_IN_PROGRESS)
    for shard in runtime.shards:
        for transactional_id in list(shard.transactions):
            runtime.run(transactional_id, partial(_abort, transactional_id))
            if shard.transactions[transactional_id].is_ending:
                pending.append(transactional_id)
    if pending:
        raise NotYet(f"the transaction of {pending[0]} has not ended")


def _abort(transactional_id: str, shard: TransactionShard) -> Decision[None, Any]:
    return shard.abort(transactional_id)
