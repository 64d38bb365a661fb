"""Finds out from the request log which records the clients have fetched, and for which group."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from klamm.control.requests.listing import request_facts
from klamm.control.tracking.ledger import Ledger
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from klamm.control.call import ControlCall
    from klamm.control.requests.decoding import Request
    from klamm.kproto.request import TopicPartition

GROUP_REQUESTS: Final = "FindCoordinator|OffsetFetch|OffsetCommit"
"""The APIs that tell a group's consumers from other clients."""


class Delivery(NamedTuple):
    """A fetch that has returned records of a partition.

    `log_end` is the end of what the client could read then, or -1 for a share fetch, whose response does not say.
    """

    request: Request
    partition: TopicPartition
    log_end: int

    def may_include(self, partition: TopicPartition, offset: int) -> bool:
        return partition == self.partition and (self.log_end < 0 or offset < self.log_end)


async def logged(call: ControlCall, apis: str, since_ms: float = 0, *, skips_repeats: bool = False) -> list[Request]:
    """Return the requests of some APIs since a time. Raises ControlError if the log is incomplete or not offered."""
    separate = call.cluster.new_call(call.timeout_s)  # so that the reason for the control's timeout stays
    requests, _ = await request_facts(separate, api=apis, since=since_ms, complete=True, skips_repeats=skips_repeats)
    return requests


async def deliveries_since(call: ControlCall, since_ms: float = 0) -> list[Delivery]:
    """Return the deliveries of the fetches that have arrived since a time. Raises ControlError like `logged`."""
    fetches = await logged(call, "Fetch|ShareFetch", since_ms, skips_repeats=True)
    reset_ms = call.cluster.singleton(Ledger).reset_ms  # a restore does not clear the log
    return [
        Delivery(request, (row.topic, row.partition), row.log_end)
        for request in fetches
        for row in request.content.fetches
        if row.has_records and (request.response_time or 0) >= reset_ms
    ]


def to_group(group_id: str, deliveries: Iterable[Delivery], group_requests: Sequence[Request]) -> list[Delivery]:
    """Return the deliveries that may have gone to a group. `group_requests` has the requests of `GROUP_REQUESTS`.

    A Fetch request does not name its group. It counts if its client id has already named the group, unless its
    connection has looked up only the coordinators of other groups. So a test's own consumer is mistaken for the group's
    only if it has the same client id, reads later, and has no group or finds its coordinator elsewhere.
    """
    first_ms: dict[str | None, float] = {}
    looked_up: dict[tuple[int, int], set[str]] = {}
    for request in group_requests:
        named = {request.content.group_id, *request.content.names, *request.groups} - {""}
        if group_id in named:
            first_ms.setdefault(request.client_id, request.time)
        if request.api == "FindCoordinator" and named:
            looked_up.setdefault(request.connection, set()).update(named)

    def is_of_group(request: Request) -> bool:
        if request.api == "ShareFetch":
            return request.content.group_id == group_id
        is_of_other_group = request.connection in looked_up and group_id not in looked_up[request.connection]
        has_named_group = request.client_id in first_ms and first_ms[request.client_id] <= (request.response_time or 0)
        return has_named_group and not is_of_other_group

    return [each for each in deliveries if is_of_group(each.request)]
