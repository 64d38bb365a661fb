"""What tests have written, read and checked with controls since the last reset.

A check and an input belong to their scope. What has been read is known to all, because it can only dispel a doubt.
`topic_data/absence.py` and `waiting/lag_doubts.py` compare these facts with what the clients have done.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from klamm.control.deliveries import merged

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from klamm.control.call import ControlCall, ControlledCluster
    from klamm.control.results import Record, WrittenRecord
    from klamm.control.scopes import AbsenceCheck, Scope
    from klamm.kproto.request import TopicPartition

_HOLDING_ACTIONS: Final = ("hold", "delay", "throttle", "run")
_CHECKS_MAX: Final = 1000
"""A limit for a scope that never repeats its checks. The oldest check is dropped first."""


class Ledger:
    """A cluster's singleton."""

    def __init__(self) -> None:
        self.read_to: dict[TopicPartition, int] = {}
        """The offset up to which a control has returned or counted all records, in each partition."""
        self.matched: set[tuple[str, int, int]] = set()
        """The topic, partition and offset of each record that a filter has returned while there was a check."""
        self.used_topics: set[str] = set()
        """The topics that a control has written to, or of which it has returned or counted a record."""
        self.sought_groups: set[str] = set()
        """The groups that `seek` has moved."""
        self.saved_reads = merged([])
        """The deliveries of the brokers that have been stopped."""
        self.reset_ms = 0

    def add_counted(self, positions: Mapping[TopicPartition, int]) -> None:
        """Note that a wait has counted all records before `positions`."""
        self.read_to.update(positions)
        self.used_topics.update(topic for (topic, _), offset in positions.items() if offset)

    def has_returned(self, record: Record) -> bool:
        is_matched = (record.topic, record.partition, record.offset) in self.matched
        return is_matched or record.offset < self.read_to.get((record.topic, record.partition), 0)


def keep_check(call: ControlCall, check: AbsenceCheck) -> None:
    """Keep a check that has just passed, unless the test holds requests back, and so expects records to come late.

    It replaces an earlier call with the same arguments.
    """
    cluster, checks = call.cluster, call.scope.heir.checks
    if cluster.disturbed or any(rule.do in _HOLDING_ACTIONS for rule in cluster.fault_rules):
        return
    key = check.topic, check.partition, repr(check.where), check.most
    checks.pop(key, None)
    checks[key] = check._replace(time_ms=cluster.clock.time_ms())
    if len(checks) > _CHECKS_MAX:
        del checks[next(iter(checks))]


def take_checks(scope: Scope, topic: str | None = None) -> list[AbsenceCheck]:
    """Remove and return a scope's checks of a topic, or of all topics."""
    return [scope.checks.pop(key) for key, check in list(scope.checks.items()) if topic in (None, check.topic)]


def add_trigger(call: ControlCall, topic: str | None = None) -> None:
    """End the test's checks, because it has given its application a reason to write, and all checks of `topic`."""
    for scope in call.cluster.scopes.open.values():
        if scope.is_related(call.scope):
            scope.checks.clear()
        elif topic is not None:
            take_checks(scope, topic)


def add_produced(call: ControlCall, topic: str, written: Sequence[WrittenRecord], *, is_committed: bool) -> None:
    add_trigger(call, topic)
    call.cluster.singleton(Ledger).used_topics.add(topic)
    for row in written if is_committed else ():
        call.scope.heir.inputs.setdefault((topic, row["partition"]), row["offset"])


def inputs_of(call: ControlCall) -> dict[TopicPartition, int]:
    """Return the first offsets of what the call's test and its fixtures have produced, and no control has read."""
    related = call.cluster.scopes.related_to(call.scope)
    return dict(sorted((item for scope in related for item in scope.inputs.items()), reverse=True))


def add_returned(
    cluster: ControlledCluster, topic: str, records: Sequence[Record], positions: Mapping[TopicPartition, int] | None
) -> None:
    """Note what `records` has returned. Without a filter, that is everything before `positions`."""
    ledger, scopes = cluster.singleton(Ledger), cluster.scopes.open.values()
    if positions is not None:
        ledger.read_to.update(positions)
    elif any(scope.checks for scope in scopes):
        ledger.matched.update((topic, record.partition, record.offset) for record in records)
    else:
        ledger.matched.clear()
    if records:
        ledger.used_topics.add(topic)
        for scope in scopes:
            _forget_offsets(scope.inputs, topic)


def forget_topic(cluster: ControlledCluster, topic: str) -> None:
    """Note that a test has deleted records, and so no longer expects anyone to read them."""
    _forget_offsets(cluster.singleton(Ledger).read_to, topic)
    for scope in cluster.scopes.open.values():
        take_checks(scope, topic)
        _forget_offsets(scope.inputs, topic)


def begin_again(cluster: ControlledCluster) -> None:
    """Forget everything after a reset or restore."""
    ledger = cluster.singleton(Ledger)
    ledger.reset_ms, ledger.saved_reads = cluster.clock.time_ms(), merged([])
    for facts in ledger.read_to, ledger.matched, ledger.used_topics, ledger.sought_groups:
        facts.clear()
    for scope in cluster.scopes.open.values():
        scope.checks.clear()
        scope.inputs.clear()


def _forget_offsets(offsets: dict[TopicPartition, int], topic: str) -> None:
    for key in [(name, index) for name, index in offsets if name == topic]:
        del offsets[key]
