"""What tests have written, read and checked with controls since the last reset.

A check and an input belong to their scope. What has been read is known to all, because it can only dispel a doubt.
`topic_data/absence.py` and `waiting/lag_doubts.py` compare these facts with what the clients have done.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from klamm.control.deliveries import merged
from klamm.findings import Kind

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Mapping, Sequence

    from klamm.control.call import ControlCall, ControlledCluster
    from klamm.control.results import Record, WrittenRecord
    from klamm.control.scopes import AbsenceCheck, Log, Scope
    from klamm.kproto.request import TopicPartition
    from klamm.schemas.record_json import DecodedRecord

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
        self.declared_ends: dict[Log, int] = {}
        """Where the declared records end in each partition."""
        self.known_ends: Mapping[Log, int] = {}
        """Where the logs ended when a control last looked."""
        self.trimmed_topics: set[str] = set()
        """The topics of which a control has deleted records."""
        self.snapshot_ends: dict[int, Mapping[Log, int]] = {}
        """Where the logs end in each snapshot, by its id."""
        self.earlier_groups: set[str] = set()
        """The groups that a reset or restore has deleted."""

    def add_counted(self, positions: Mapping[TopicPartition, int]) -> None:
        """Note that a wait has counted all records before `positions`."""
        self.read_to.update(positions)
        self.used_topics.update(topic for (topic, _), offset in positions.items() if offset)

    def has_returned(self, record: DecodedRecord) -> bool:
        is_matched = (record.topic, record.partition, record.offset) in self.matched
        return is_matched or record.offset < self.read_to.get((record.topic, record.partition), 0)


def keep_check(call: ControlCall, check: AbsenceCheck) -> None:
    """Keep a check that has just passed. It replaces an earlier `expect` of its topic, or the same `max_records`."""
    cluster, scope = call.cluster, call.scope.heir
    if any(each.kind.stops for each in call.remaining_findings):  # the call fails, and once is enough
        return
    if check.is_exact and scope.kind == "fixture":  # the tests that follow may cause records
        return
    if not check.is_exact and (cluster.disturbed or any(rule.do in _HOLDING_ACTIONS for rule in cluster.fault_rules)):
        return  # the test holds requests back, and so expects records to come late
    checks, key = scope.checks, (check.topic, check.partition, None if check.is_exact else check.most)
    checks.pop(key, None)
    checks[key] = check._replace(time_ms=cluster.clock.time_ms(), allowed=call.own_allowed)
    if len(checks) > _CHECKS_MAX:
        del checks[next(iter(checks))]


def watch_share_group(call: ControlCall, group_id: str, partitions: Iterable[TopicPartition]) -> None:
    """Have the test's end look for records that a share group has dropped in these partitions."""
    if Kind.DROPPED_RECORD not in call.allowed:
        call.scope.heir.share_groups.setdefault(group_id, set()).update(partitions)


def take_checks(scope: Scope, is_chosen: Callable[[AbsenceCheck], bool]) -> list[AbsenceCheck]:
    """Remove and return some of a scope's checks."""
    return [scope.checks.pop(key) for key, check in list(scope.checks.items()) if is_chosen(check)]


def add_trigger(call: ControlCall, topic: str | None = None) -> None:
    """End the test's checks, because it has given its application a reason to write, and all checks of `topic`."""
    for scope in call.cluster.scopes.open.values():
        if scope.is_related(call.scope):
            scope.checks.clear()
        elif topic is not None:
            take_checks(scope, lambda check: check.topic == topic)
            scope.foreign_topics.add(topic)


def add_produced(call: ControlCall, topic: str, written: Sequence[WrittenRecord], *, is_committed: bool) -> None:
    add_trigger(call, topic)
    call.cluster.singleton(Ledger).used_topics.add(topic)
    inputs, lasts = call.scope.heir.inputs, {row["partition"]: row["offset"] for row in written if is_committed}
    for index, first in {row["partition"]: row["offset"] for row in reversed(written) if is_committed}.items():
        # The offsets go back if a client has created the topic again, or if calls have overtaken each other.
        inputs[topic, index] = range(min(inputs.get((topic, index), [first])[0], first), lasts[index] + 1)


def inputs_of(call: ControlCall) -> dict[TopicPartition, range]:
    """Return the offsets of what the call's test and its fixtures have produced, and no control has read."""
    inputs: dict[TopicPartition, range] = {}
    for scope in call.cluster.scopes.related_to(call.scope):
        for key, offsets in scope.inputs.items():
            known = inputs.get(key, offsets)
            inputs[key] = range(min(known.start, offsets.start), max(known.stop, offsets.stop))
    return inputs


def add_returned(
    cluster: ControlledCluster,
    topic: str,
    records: Sequence[Record | DecodedRecord],
    positions: Mapping[TopicPartition, int] | None,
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
    cluster.singleton(Ledger).trimmed_topics.add(topic)
    for scope in cluster.scopes.open.values():
        take_checks(scope, lambda check: check.topic == topic)
        _forget_offsets(scope.inputs, topic)


def begin_again(cluster: ControlledCluster, deleted_groups: Collection[str], snapshot_id: int | None) -> None:
    """Forget everything after a reset, or after a restore of this snapshot."""
    ledger = cluster.singleton(Ledger)
    ledger.earlier_groups.update(deleted_groups)
    ledger.reset_ms, ledger.saved_reads = cluster.clock.time_ms(), merged([])
    for facts in ledger.read_to, ledger.matched, ledger.used_topics, ledger.sought_groups, ledger.trimmed_topics:
        facts.clear()
    ledger.known_ends = {} if snapshot_id is None else ledger.snapshot_ends.get(snapshot_id, {})
    for scope in cluster.scopes.open.values():
        scope.clear()
        scope.starts = ledger.known_ends


def _forget_offsets(offsets: dict[TopicPartition, Any], topic: str) -> None:
    for key in [(name, index) for name, index in offsets if name == topic]:
        del offsets[key]
