"""The clients' requests, as the report reads them from the request log."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Final

from klamm.control.requests.listing import request_facts
from klamm.control.tracking.timeline import Timeline
from klamm.observations.retries import Attempt

if TYPE_CHECKING:
    from collections.abc import Iterable

    from klamm.control.call import ControlCall
    from klamm.control.requests.decoding import Request

NAMES_MAX: Final = 5


class Traffic:
    """The requests after `since_ms` and up to `until_ms`. Each API's requests are decoded once, on first use."""

    def __init__(self, call: ControlCall, since_ms: int, until_ms: int) -> None:
        self._call, self._since_ms, self._until_ms = call, since_ms, until_ms
        self._by_api: dict[str, list[Request]] = {}
        self.has_dropped = False
        """Whether the log has evicted requests of an API that was read, so that a missing request proves nothing."""

    @property
    def follows_reset(self) -> bool:
        """Whether a reset has cleared the request log, so that clients may have sent requests before."""
        return self._call.cluster.singleton(Timeline).reset_ms > 0

    def from_beginning(self) -> Traffic:
        """Return the traffic that also has the logged requests before `since_ms`."""
        return Traffic(self._call, 0, self._until_ms)

    async def of(self, *apis: str) -> list[Request]:
        """Return the requests of these APIs, in order of arrival."""
        for api in set(apis).difference(self._by_api):
            requests, dropped = await request_facts(self._call, api=api, since=self._since_ms + 1)
            self._by_api[api] = [each for each in requests if each.time < self._until_ms + 1]
            self.has_dropped |= dropped > 0
        return sorted((each for api in apis for each in self._by_api[api]), key=lambda each: each.time)

    async def deliveries(self) -> Counter[Attempt]:
        """Count the Fetch responses that had records."""
        return Counter(
            Attempt(each.client_id, each.connection, (row.topic, row.partition), row.offset)
            for each in await self.of("Fetch")
            for row in each.content.fetches
            if row.has_records and row.offset is not None
        )


def listed(names: Iterable[str]) -> str:
    """Join the first few distinct names, and count the others."""
    unique = list(dict.fromkeys(names))
    return ", ".join(unique[:NAMES_MAX]) + (f" and {len(unique) - NAMES_MAX} more" if len(unique) > NAMES_MAX else "")
