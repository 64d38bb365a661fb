"""Finds the application's consumers that have left their group although the test has not asked for that.

A consumer that crashes usually commits and leaves in a `finally` block, before its error becomes visible. So
`Cluster.run` looks for such departures before it stops an application.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from klamm.control.declarations import Effect
from klamm.control.tracking.consumers import former_topics
from klamm.control.tracking.timeline import Entry, Timeline
from klamm.runtime.reply import elapsed

if TYPE_CHECKING:
    from klamm.control.call import ControlledCluster
    from klamm.control.results import GroupEvent

_CLOSING_MS: Final = 250
"""The time that a closing consumer gets between its last commit, which ends a wait for the lag, and its departure."""


async def let_consumers_close(cluster: ControlledCluster, limit_ms: float) -> None:
    """Pause briefly if a wait for a group's lag has only just returned."""
    waits = _waits_for_lag(_entries(cluster))
    if not waits:
        return
    remaining_ms = waits[-1].time + min(_CLOSING_MS, limit_ms) - cluster.clock.time_ms()
    if 0 < remaining_ms <= _CLOSING_MS:
        await elapsed(cluster.clock, remaining_ms)


async def unasked_departures(
    cluster: ControlledCluster, events: Sequence[GroupEvent], since_ms: float
) -> list[GroupEvent]:
    """Return each group's latest departure after `since_ms`, unless it is not the application's.

    A test's own consumers come and go too. So a group counts as the application's only if the test has waited for its
    lag, or has produced to a topic that it reads.
    """
    entries = _entries(cluster)
    awaited_groups = {each.group for each in _waits_for_lag(entries)}
    input_topics = {each.topic for each in entries if each.effect is Effect.WRITE}
    unasked = []
    for group_id, event in _unreplaced(events).items():
        if event["time"] <= since_ms:
            continue
        topics = set[str]().union(*await cluster.run_unless_paused(former_topics, group_id))
        if group_id in awaited_groups or topics & input_topics:
            unasked.append(event)
    return unasked


def _unreplaced(events: Sequence[GroupEvent]) -> dict[str, GroupEvent]:
    """Return each group's latest departure, unless a new member has joined since."""
    departures: dict[str, GroupEvent] = {}
    members: set[str] = set()
    for event in events:
        if event["kind"] == "leave":
            members.discard(event["member_id"])
            departures[event["group"]] = event
        elif event["kind"] == "join" and event["member_id"] not in members:
            members.add(event["member_id"])
            departures.pop(event["group"], None)
    return departures


def _entries(cluster: ControlledCluster) -> list[Entry]:
    timeline = cluster.singleton(Timeline)
    return [each for each in timeline.entries if each.time >= timeline.reset_ms and not each.has_failed]


def _waits_for_lag(entries: Sequence[Entry]) -> list[Entry]:
    return [each for each in entries if "lag" in dict(each.arguments)]
