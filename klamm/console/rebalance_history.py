"""Turns a group's events into its rebalances, each with its causes, duration and owners. This module has no I/O.

A rebalance lasts from the first change until the group is stable again, so a change in between is a further cause of
the same rebalance. A classic group is stable when the leader's assignment is out. A consumer, share or streams group is
stable when every member has reached its target for the latest epoch.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final

from klamm.client.groups import assigned_partitions

if TYPE_CHECKING:
    from klamm.coordinators.groups.group_events import GroupEvent, Holder

Json = dict[str, Any]
Owners = dict[str, set[tuple[str, int]]]
"""The partitions by member id. A streams group has subtopologies in place of topics."""

CLASSIC: Final = "classic"
RUNNING, STABLE, EMPTY, INTERRUPTED = "running", "stable", "empty", "interrupted"
_MEMBERSHIP: Final = {"join": "joins", "leave": "leaves", "remove": "is removed"}
_BEGINNINGS: Final = ("rebalance", "shrink", "resume")
_CAUSE_MS: Final = 1000
"""The coordinator records a join or departure and its rebalance in one step. An earlier one has caused nothing."""
_UNKNOWN_CAUSE: Final = "its beginning has not been recorded"


@dataclass
class _Rebalance:
    first: GroupEvent
    before: Owners | None
    type: str
    epoch: int
    causes: list[GroupEvent] = field(default_factory=list)
    steps: list[GroupEvent] = field(default_factory=list)
    after: Owners | None = None
    outcome: str = RUNNING
    reached: dict[str, GroupEvent] = field(default_factory=dict)
    """The event with which each member has reached the latest epoch. A static member's key is its instance id."""


def sentence(event: GroupEvent, who: str) -> str:
    """Describe an event. `who` is the name of its member, if it has one."""
    if event.kind in _MEMBERSHIP:
        verb = "rejoins" if event.is_rejoin else _MEMBERSHIP[event.kind]
        return f"{who} {verb}" + (f": {event.text}" if event.text else "")
    return f"rebalance: {event.text}" if event.kind in _BEGINNINGS else f"{who} {event.text}".lstrip()


def member_names(client_ids: Mapping[str, str]) -> dict[str, str]:
    """Name each member after its client id. If members share one, the end of the member id tells them apart."""
    counts = Counter(client_ids.values())
    return {
        member_id: client if client and counts[client] == 1 else f"{client or 'member'} (…{member_id[-6:]})"
        for member_id, client in client_ids.items()
    }


def rebalances_of(changes: Sequence[GroupEvent]) -> Iterator[Json]:
    """Yield the rebalances of one group, oldest first. `before` and `after` are None if the owners are unknown."""
    clients = {each.member_id: each.client_id for each in changes if each.member_id}
    clients |= {each.member_id: each.client_id for each in changes if each.member_id and each.client_id}
    clients |= {holder.member_id: holder.client_id for each in changes for holder in each.holders}
    names, previous = member_names(clients), None
    for rebalance in _split(changes):
        yield _described(rebalance, previous, names)
        previous = rebalance


def _split(changes: Iterable[GroupEvent]) -> Iterator[_Rebalance]:
    current: _Rebalance | None = None
    last: _Rebalance | None = None  # the latest finished one, unless events are missing since then
    pending: list[GroupEvent] = []  # joins and departures that may be about to cause a rebalance
    for change in changes:
        if change.kind in _MEMBERSHIP:
            pending.append(change)
            continue
        recent = [each for each in pending if change.time_ms - each.time_ms <= _CAUSE_MS]
        # An epoch that goes back belongs to a new group with the same id.
        if change.kind == "load" or (current and change.kind in _BEGINNINGS and change.epoch < current.epoch):
            if current is not None:
                current.outcome = INTERRUPTED
                yield current
            current = last = None
        if current is not None:
            _add_members(current, pending)
            if change.kind in _BEGINNINGS and not recent:
                current.causes.append(change)
        elif change.kind in _BEGINNINGS or (change.size and _is_new(change, last, recent)):
            current = _begin(change, last, recent)
        pending = []
        if current is not None:
            _advance(current, change)
            if current.outcome != RUNNING:
                yield current
                current, last = None, current
    if current is not None:
        _add_members(current, pending)
        yield current


def _is_new(move: GroupEvent, last: _Rebalance | None, recent: list[GroupEvent]) -> bool:
    """Return whether a member's move shows a rebalance whose beginning is missing, such as a dropped one.

    A static member that returns moves too, but only to the epoch that the group has.
    """
    return move.epoch > last.epoch if last is not None else move.instance_id is None or not recent


def _add_members(rebalance: _Rebalance, changes: list[GroupEvent]) -> None:
    rebalance.steps += changes
    # All members of a classic group rejoin during its rebalance, so that is no cause.
    rebalance.causes += [each for each in changes if not each.is_rejoin]


def _begin(change: GroupEvent, last: _Rebalance | None, causes: list[GroupEvent]) -> _Rebalance:
    group_type, before = change.group_type or CLASSIC, None if last is None else last.after
    if group_type == CLASSIC and change.holders:
        # The holders are current even after a static member's return, but lack a member that has just left.
        leaving = {each.member_id for each in causes}
        before = {key: owned for key, owned in (before or {}).items() if key in leaving} | _owners(change.holders)
    reason = change if change.kind in _BEGINNINGS else change._replace(kind="rebalance", text=_UNKNOWN_CAUSE)
    return _Rebalance(change, before, group_type, change.epoch, causes or [reason], list(causes))


def _advance(rebalance: _Rebalance, change: GroupEvent) -> None:
    if change.epoch > rebalance.epoch:
        rebalance.epoch, rebalance.reached = change.epoch, {}
    if change.kind == "empty":
        rebalance.outcome, rebalance.after = EMPTY, {}
    elif change.kind == "assign" and not change.size:
        rebalance.outcome, rebalance.after = STABLE, _owners(change.holders) or None
    elif change.has_target and change.epoch == rebalance.epoch:
        rebalance.reached[change.instance_id or change.member_id] = change
        if len(rebalance.reached) >= change.size:
            rebalance.outcome = STABLE
            rebalance.after = _owners(holder for each in rebalance.reached.values() for holder in each.holders)
    if change.kind not in _BEGINNINGS or change in rebalance.causes:
        rebalance.steps.append(change)


def _owners(holders: Iterable[Holder]) -> Owners:
    return {
        member_id: set(assigned_partitions(assigned))
        if isinstance(assigned, bytes)
        else {(name, index) for name, indexes in assigned.items() for index in indexes}
        for member_id, _, assigned in holders
    }


def _owned(owners: Owners | None) -> set[tuple[str, int]]:
    return set().union(*(owners or {}).values())


def _reason_to_rejoin(member_id: str, rebalance: _Rebalance, previous: _Rebalance | None) -> str:
    """Tell from the owners why a member of a classic group has rejoined, because most clients do not say."""
    if previous is not None and previous.before and previous.after:
        freed = previous.before.get(member_id, set()) - _owned(previous.after)
        if freed and (rebalance.after is None or freed & _owned(rebalance.after)):
            return "it has given up partitions, which the second round of a cooperative rebalance hands over"
    if not rebalance.before or rebalance.after is None:
        return ""
    before, after = _owned(rebalance.before), _owned(rebalance.after)
    if {name for name, _ in before} != {name for name, _ in after}:
        return "the topics that the group reads have changed"
    grown = sorted({name for name, _ in after - before})
    return f"partitions were added to {', '.join(grown)}" if grown else ""


def _described(rebalance: _Rebalance, previous: _Rebalance | None, names: Mapping[str, str]) -> Json:
    def cause(change: GroupEvent) -> str:
        if change.kind in _BEGINNINGS:
            return " ".join(names.get(word, word) for word in change.text.split(" "))  # some words are member ids
        reason = _reason_to_rejoin(change.member_id, rebalance, previous) if change.is_rejoin else ""
        return sentence(change._replace(text=reason or change.text), names[change.member_id])

    def listed(owners: Owners | None) -> list[Json] | None:
        if owners is None:
            return None
        rows = [{"member": key, "name": names[key], "assigned": by_topic(sorted(owners[key]))} for key in owners]
        return sorted(rows, key=lambda row: str(row["name"]))

    start_ms = rebalance.first.time_ms
    steps = [
        {
            "after_ms": max(each.time_ms - start_ms, 0),
            "text": sentence(each, names.get(each.member_id, "")),
        }
        for each in rebalance.steps
    ]
    return {
        "number": rebalance.first.number,
        "type": rebalance.type,
        "start": start_ms,
        "epoch": rebalance.epoch,
        "causes": list(dict.fromkeys(map(cause, rebalance.causes))),
        "outcome": rebalance.outcome,
        "duration_ms": steps[-1]["after_ms"] if rebalance.outcome in (STABLE, EMPTY) else None,
        "before": listed(rebalance.before),
        "after": listed(rebalance.after),
        "steps": steps,
    }


def by_topic(partitions: Iterable[tuple[str, int]]) -> dict[str, list[int]]:
    assigned: dict[str, list[int]] = {}
    for topic, index in partitions:
        assigned.setdefault(topic, []).append(index)
    return assigned
