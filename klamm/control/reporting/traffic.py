"""The clients' requests, as the report reads them from the request log."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Any, Final

from klamm.control.requests.listing import requests

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from klamm.control.call import ControlCall
    from klamm.control.results import LoggedRequest
    from klamm.kproto.request import TopicPartition

NAMES_MAX: Final = 5


class Traffic:
    """The requests after `since_ms` and up to `until_ms`. Each API's requests are decoded once, on first use."""

    def __init__(self, call: ControlCall, since_ms: int, until_ms: int) -> None:
        self._call, self._since_ms, self._until_ms = call, since_ms, until_ms
        self._by_api: dict[str, list[LoggedRequest]] = {}
        self.has_dropped = False
        """Whether the log has evicted requests of an API that was read, so that a missing request proves nothing."""

    async def of(self, *apis: str) -> list[LoggedRequest]:
        """Return the requests of these APIs, in order of arrival."""
        for api in set(apis).difference(self._by_api):
            filters: dict[str, Any] = dict.fromkeys(("topic", "group", "client_id", "node"))
            log = await requests(self._call, api=api, since=self._since_ms + 1, **filters)
            self._by_api[api] = [each for each in log if each["time"] < self._until_ms + 1]
            self.has_dropped |= log.dropped > 0
        return sorted((each for api in apis for each in self._by_api[api]), key=lambda each: each["time"])

    async def deliveries(self) -> Counter[tuple[str | None, tuple[int, int], TopicPartition, int]]:
        """Count the Fetch responses that had records, by client id, connection, partition and fetch offset."""
        deliveries: Counter[tuple[str | None, tuple[int, int], TopicPartition, int]] = Counter()
        for each in await self.of("Fetch"):
            asked = {key: row["fetch_offset"] for key, row in partitions(each["request"])}
            connection = each["node"], each["connection"]
            deliveries.update((each["client_id"], connection, key, asked[key]) for key in served(each) if key in asked)
        return deliveries


def partitions(message: dict[str, Any], field: str = "topics") -> Iterator[tuple[TopicPartition, dict[str, Any]]]:
    for topic in message.get(field) or ():
        for row in topic["partitions"]:
            yield (topic.get("name") or topic.get("topic"), row.get("partition_index", row.get("partition"))), row


def served(fetch: LoggedRequest) -> list[TopicPartition]:
    """Return the partitions for which a Fetch response had records."""
    return [key for key, row in partitions(fetch["response"] or {}, "responses") if row["records"]]


def listed(names: Iterable[str]) -> str:
    """Join the first few distinct names, and count the others."""
    unique = list(dict.fromkeys(names))
    return ", ".join(unique[:NAMES_MAX]) + (f" and {len(unique) - NAMES_MAX} more" if len(unique) > NAMES_MAX else "")
