"""Rejects the offsets of a transaction whose input was read before a `reset` or `restore`.

An exactly-once application can hold old records while the control runs, and write its output afterwards. The group
coordinator stops that transaction if its TxnOffsetCommit has the generation of an expelled member. But aiokafka and
kafka-python send no generation, so the previous test's output would be committed to the new topics. And offsets of a
deleted topic never reach the coordinator: Kafka Streams would retry them after UNKNOWN_TOPIC_ID instead of rejoining.

No member can read new input until the control ends. So a transaction that tries to begin during the control has old
input, and its offsets are rejected as if they had an old generation. Transactions without offsets are not affected.
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Collection
from typing import TYPE_CHECKING, Any, Final

from klamm.control.engine_interface import FenceState, SeenProducers
from klamm.control.node_context import per_engine
from klamm.faults.rules import Rule
from klamm.kproto import apis
from klamm.server.network.injected_fault import faults_of

if TYPE_CHECKING:
    from klamm.control.call import ControlCall
    from klamm.control.node_context import NodeContext

TRANSACTION_APIS: Final = (apis.ADD_PARTITIONS_TO_TXN, apis.ADD_OFFSETS_TO_TXN, apis.TXN_OFFSET_COMMIT, apis.END_TXN)
_REJECTION: Final = Rule({"name": "transaction of an expelled member", "do": "error", "error": "UNKNOWN_MEMBER_ID"})
_KEY: Final = "transaction fence"


class TransactionFence:
    """The fence in one broker, or in the proxy of a Kafka broker."""

    def __init__(self, _: object = None) -> None:
        self._state, self._seen = FenceState(False), SeenProducers(set(), set())

    def change(self, state: FenceState) -> SeenProducers:
        """Change the state, and return what was seen since the control began."""
        seen = self._seen
        if not (state.is_watching and self._state.is_watching):
            self._seen = SeenProducers(set(), set())
        self._state = state
        return seen

    def rejection_of(self, _connection: object, request: Any) -> Rule | None:
        """Note a request of one of the `TRANSACTION_APIS`, and return the fault rule that rejects it, or None."""
        state, api_key = self._state, request.__schema__.key
        if api_key == apis.ADD_PARTITIONS_TO_TXN:
            producer = request.v3_and_below_transactional_id, request.v3_and_below_producer_epoch
        else:
            producer = request.transactional_id, request.producer_epoch
        if api_key == apis.TXN_OFFSET_COMMIT:
            began_during_control = producer in state.producers and producer not in self._seen.rejected
            lacks_generation = request.generation_id_or_member_epoch < 0
            is_stale = state.is_watching or (began_during_control and lacks_generation)
            if is_stale and request.group_id in state.groups:
                self._seen.rejected.add(producer)
                return _REJECTION
        elif state.is_watching:
            (self._seen.begun.discard if api_key == apis.END_TXN else self._seen.begun.add)(producer)
        elif api_key == apis.END_TXN and producer in state.producers:
            # The producer's next transaction is valid. If another broker coordinates its group, it is rejected once.
            self._seen.rejected.add(producer)
        return None


class FencedTransactions:
    """The fence of one running control."""

    def __init__(self, call: ControlCall) -> None:
        self._cluster, self._seen = call.cluster, SeenProducers(set(), set())
        self._groups: Collection[str] = ()
        self._has_ended = False

    async def reject(self, groups: Collection[str]) -> None:
        """Reject all transactional offsets for these groups. Client requests must be paused."""
        self._groups = frozenset(groups)
        await self._change(FenceState(True, self._groups))

    async def end(self) -> None:
        """Limit the fence to the transactions that have begun so far. Call this before members can read new input."""
        if not self._has_ended:
            self._has_ended = True
            await self.reject(self._groups)
            await self._change(FenceState(False, self._groups, frozenset(self._seen.begun - self._seen.rejected)))

    async def _change(self, state: FenceState) -> None:
        self._cluster.repeated[_KEY] = _change, (state,)
        for seen in await self._cluster.run_unless_paused(_change, state):
            self._seen.begun.update(seen.begun)
            self._seen.rejected.update(seen.rejected)


@contextlib.asynccontextmanager
async def fenced_transactions(call: ControlCall) -> AsyncIterator[FencedTransactions]:
    """Note the transactions that begin inside the block, or until the fence's `end`."""
    fence = FencedTransactions(call)
    try:
        await fence.reject(())
        yield fence
    finally:
        await fence.end()


@per_engine(lambda engine: engine.fence_transactions)
def _change(context: NodeContext, state: FenceState) -> SeenProducers:
    fence, faults = context.singleton(TransactionFence), faults_of(context.broker)
    needed: tuple[int, ...] = ()
    if state.is_watching:
        needed = TRANSACTION_APIS
    elif state.producers:
        needed = (apis.TXN_OFFSET_COMMIT, apis.END_TXN)
    for api_key in TRANSACTION_APIS:
        faults.check_requests(api_key, fence.rejection_of if api_key in needed else None)
    return fence.change(state)
