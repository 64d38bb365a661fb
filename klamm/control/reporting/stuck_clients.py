"""Finds the clients that still use a paused or isolated broker. They get no error that would show it."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from klamm.control.reporting.traffic import listed

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from klamm.control.reporting.overview import Overview
    from klamm.control.reporting.traffic import Traffic
    from klamm.control.requests.decoding import Request

_WORK: Final = ("Produce", "Fetch", "ShareFetch", "JoinGroup", "SyncGroup", "*Heartbeat", "*OffsetCommit", "EndTxn")
"""The requests that only one broker can serve. A client can send a lookup to any broker, and so tries another."""

Subject = tuple[str | None, str, str, int]
"""A client id, and what it needs a broker for: writing or reading a partition, a group, or a transaction."""


async def stuck_clients(overview: Overview, traffic: Traffic, *, has_failed: bool) -> list[str]:
    """Describe each disturbed broker that a client was waiting for or using at the time of the `overview`."""
    if not overview.disturbed or not overview.has_broker:  # without another broker, the cause is the broker itself
        return []
    requests, causes = await traffic.from_beginning().of(*_WORK), []
    for node_id, state in overview.disturbed.items():
        began_ms = overview.disturbed_ms[node_id]
        own = [each for each in requests if each.connection[0] == node_id]
        elsewhere = [
            each
            for each in requests
            if each.connection[0] not in overview.disturbed
            and each.time > began_ms
            and each.has_response
            and not each.errors
        ]
        if state == "paused":
            causes += _on_paused(node_id, overview.waiting.get(node_id, {}), own, elsewhere, has_failed=has_failed)
        else:
            causes += _on_isolated(node_id, [each for each in own if each.time > began_ms + 1], elsewhere)
    return causes


def _on_paused(
    node_id: int,
    waiting: dict[int, str | None],
    own: Sequence[Request],
    elsewhere: Sequence[Request],
    *,
    has_failed: bool,
) -> list[str]:
    """`waiting` has the client id of each connection with an unanswered request, which the broker may not have read."""
    moved, working, stuck = _subjects(elsewhere), {each.client_id for each in elsewhere}, []
    for number, client_id in waiting.items():
        subjects = _subjects(each for each in own if each.connection[1] == number)
        # A connection without earlier work may have only a lookup. That matters if its client does nothing else.
        if subjects.isdisjoint(moved) if subjects else has_failed and client_id not in working:
            stuck.append(str(client_id))
    if not stuck:
        return []
    return [
        f"Client {listed(stuck)} is waiting for a response from broker {node_id}, which is paused. A client turns to "
        "another broker only after a timeout, so lower its request timeout, or wait longer."
    ]


def _on_isolated(node_id: int, own: Sequence[Request], elsewhere: Sequence[Request]) -> list[str]:
    causes = []
    # These records are missing even if their producer has moved on.
    if writes := [each for each in own if _is_acknowledged_write(each)]:
        causes.append(
            f"Client {listed(str(each.client_id) for each in writes)} has sent records for topic "
            f"{listed(name for each in writes for name in each.topics)} to broker {node_id}, which is isolated. "
            "No other broker has them, because the producer does not use acks=all."
        )
    moved = _subjects(elsewhere)
    others = [each for each in own if not _is_acknowledged_write(each)]
    # A fetch session names its partitions only once, so a later fetch has no subject of its own.
    fetching = {client_id for client_id, use, _, _ in moved if use == "read"}
    stuck = [
        str(each.client_id)
        for each in others
        if (subjects.isdisjoint(moved) if (subjects := _subjects([each])) else each.client_id not in fetching)
    ]
    if stuck:
        causes.append(
            f"Client {listed(stuck)} has kept using broker {node_id}, which is isolated. That broker has old "
            "metadata, so it cannot tell the client which broker has taken over."
        )
    return causes


def _is_acknowledged_write(request: Request) -> bool:
    content = request.content
    is_accepted = not content.expects_response or any(row.offset >= 0 for row in content.batches)
    return request.api == "Produce" and not content.has_acks_all and is_accepted


def _subjects(requests: Iterable[Request]) -> set[Subject]:
    subjects: set[Subject] = set()
    for each in requests:
        client_id, content = each.client_id, each.content
        subjects.update((client_id, "write", row.topic, row.partition) for row in content.batches)
        subjects.update((client_id, "read", row.topic, row.partition) for row in content.fetches)
        if not content.batches and "Fetch" not in each.api:
            subjects.add((client_id, "coordinate", content.group_id or content.transactional_id, -1))
    return subjects
