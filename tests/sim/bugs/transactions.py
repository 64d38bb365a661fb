"""Bugs to inject into transactions, groups and the Schema Registry. The simulation must detect each one."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from typing import Any
from unittest import mock

from klamm.client import transactions
from klamm.control.disruptions import advance, compaction
from klamm.control.tracking.member_tracker import MemberTracker
from klamm.coordinators.groups.classic.classic_group import ClassicGroup
from klamm.coordinators.groups.consumer.consumer_group import ConsumerGroup
from klamm.coordinators.groups.offsets.offset_table import OffsetTable
from klamm.coordinators.shares.share_state import ShareState
from klamm.coordinators.transactions import markers, transitions
from klamm.coordinators.transactions.transaction_shard import TransactionShard
from klamm.kproto.records import build_batch
from klamm.log.partition.partition_log import PartitionLog
from klamm.log.producers.producer_state import ProducerState
from klamm.log.segment.txn_index import TxnIndex
from klamm.registry import remote_store
from klamm.registry.schemas_log import SchemasLog
from klamm.server.network.injected_fault import BrokerFaults

Injection = Callable[[], AbstractContextManager[object]]


def _replaced(owner: object, name: str, new: object) -> Injection:
    return lambda: mock.patch.object(owner, name, new)


def _offset_is_not_pending() -> AbstractContextManager[object]:
    """An offset is committed as soon as it is in the log."""
    usual = OffsetTable.apply

    def apply(self: OffsetTable, key: Any, value: Any, producer_id: int = -1) -> None:
        usual(self, key, value)

    return mock.patch.object(OffsetTable, "apply", apply)


def _aborted_offsets_are_committed() -> AbstractContextManager[object]:
    usual = OffsetTable.end_transaction

    def end_transaction(self: OffsetTable, producer_id: int, commit: bool, *rest: Any) -> None:
        usual(self, producer_id, True, *rest)

    return mock.patch.object(OffsetTable, "end_transaction", end_transaction)


def _a_new_producer_fences_nobody() -> AbstractContextManager[object]:
    """An open transaction is aborted with the epoch that its producer has."""
    usual = transitions.fence

    def fence(old: Any, version: int, now_ms: int, new_id: Any) -> Any:
        return usual(old, 0, now_ms, new_id)._replace(producer_epoch=old.producer_epoch)

    return mock.patch.object(transitions, "fence", fence)


@contextmanager
def _members_are_not_checked() -> Iterator[None]:
    """A transaction may commit the offsets of a group for any member."""
    with ExitStack() as patches:
        for kind in (ClassicGroup, ConsumerGroup):
            for check in ("validate_transactional_commit", "validate_partition"):
                patches.enter_context(mock.patch.object(kind, check, lambda *_: None))
        yield


INJECTED_BUGS: dict[str, Injection] = {
    "forget a prepared commit after a failover": _replaced(TransactionShard, "loaded", lambda *_: ()),
    "send no marker twice": _replaced(markers, "RETRY_MS", 1e9),
    "ignore open transactions in the last stable offset": _replaced(
        ProducerState, "last_stable_offset", lambda _self, high_watermark, _start: high_watermark
    ),
    "do not list aborted transactions": _replaced(TxnIndex, "collect", lambda *_: ([], True)),
    "show a pending offset": _offset_is_not_pending,
    "commit the offsets of aborted transactions": _aborted_offsets_are_committed,
    "do not wait for stable offsets": _replaced(OffsetTable, "pending", lambda *_: frozenset()),
    "assign a partition before it is revoked": _replaced(ConsumerGroup, "is_taken", lambda *_: False),
    "accept offsets from removed members": _members_are_not_checked,
    "fence no producer": _a_new_producer_fences_nobody,
    "forget the updates of share partitions": _replaced(ShareState, "update", lambda *_: None),
    "acknowledge schemas before their commit": _replaced(SchemasLog, "high_watermark", 1 << 60),
    "append schemas at any offset": _replaced(
        remote_store, "next_batch", lambda records, _: build_batch([one.encode(n) for n, one in enumerate(records)])
    ),
    "take another node's schema for one's own": _replaced(remote_store, "_has_all", lambda *_: True),
    "end the sessions of live members in an advance": _replaced(MemberTracker, "is_alive", lambda *_: False),
    "age records from after an advance": _replaced(
        PartitionLog, "added_ms", lambda log, _: log.log_dir.ages.advances.sums_ms[-1]
    ),
    "forget the age in a restart": _replaced(advance, "_resume", lambda *_: iter(())),
    "accept any sequence after a control": _replaced(ProducerState, "_last_before", lambda *_: 1 << 30),
    "hold no client during a control": _replaced(BrokerFaults, "is_held", lambda *_: False),
    "end a transaction without fencing its producer": _replaced(transactions, "end_and_fence", transactions.end),
    "compact only the leader": _replaced(
        compaction, "_logs", lambda inside, topic: [led.log for led in inside.broker.replicas if led.topic == topic]
    ),
}


def injected_bug(name: str) -> AbstractContextManager[object]:
    """The nodes with that bug."""
    return INJECTED_BUGS[name]()
