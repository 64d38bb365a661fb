"""Sessions of Fetch (KIP-227) and ShareFetch (KIP-932). Their requests name only changes of the partitions."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from copy import copy
from typing import Any

from klamm.faults.items import partition_of
from klamm.kproto import apis
from klamm.kproto.schema import ZERO_UUID

Key = tuple[str | bytes, int]
"""The name or id of a topic, and a partition."""


class Sessions:
    """`known(request)`: the partitions of its session, in a broker. The proxy learns them from the requests."""

    def __init__(self, known: Callable[[Any], Collection[Key]] | None = None) -> None:
        self._known = known
        self._learned: dict[int, dict[Key, None]] = {}
        self.left_out: dict[int, list[Key]] = {}
        """Connection -> partitions that a fault has removed from its share session. The client does not know."""

    def whole(self, connection_id: int, request: Any) -> Any:
        """The request with all partitions of its session."""
        if request.__schema__.key not in (apis.FETCH, apis.SHARE_FETCH):
            return request
        if self._known is not None:
            return _with_partitions(request, self._known(request))
        whole = _with_partitions(request, self._learned.get(connection_id, ()))
        self._learned[connection_id] = dict.fromkeys(_keys(whole.topics))
        return whole

    def leave_out(self, connection_id: int, request: Any, failed: Any) -> None:
        """Change a ShareFetch request so that it acquires no records of the partitions of `failed`."""
        if _epoch(request) > 0:
            forgotten = [
                type(request).ForgottenTopic(topic_id=topic_id, partitions=[index])
                for topic_id, index in _keys(failed.topics)
            ]
            request.forgotten_topics_data = [*request.forgotten_topics_data, *forgotten]
        if _epoch(request) >= 0:
            self.left_out[connection_id] = _keys(failed.topics)

    def repaired(self, connection_id: int, request: Any) -> Any:
        """The next ShareFetch request, which adds to its session again what was left out."""
        left_out = self.left_out.pop(connection_id, None)
        return request if left_out is None else _with_partitions(request, left_out)

    def forget_connection(self, connection_id: int) -> None:
        self._learned.pop(connection_id, None)
        self.left_out.pop(connection_id, None)


def _epoch(request: Any) -> int:
    epoch: int = request.session_epoch if request.__schema__.key == apis.FETCH else request.share_session_epoch
    return epoch


def _keys(topics: Iterable[Any]) -> list[Key]:
    return [
        (topic.topic_id if topic.topic_id != ZERO_UUID else getattr(topic, "topic", ""), index)
        for topic in topics
        for each in topic.partitions
        if (index := each if isinstance(each, int) else partition_of(each)) is not None
    ]


def _with_partitions(request: Any, keys: Iterable[Key]) -> Any:
    """A request that continues a session, with those of the partitions that it neither names nor forgets."""
    if _epoch(request) <= 0:
        return request
    named = {*_keys(request.topics), *_keys(request.forgotten_topics_data)}
    kind, field = type(request).FetchTopic, "partition" if request.__schema__.key == apis.FETCH else "partition_index"
    added: dict[str | bytes, list[Any]] = {}
    for topic, index in keys:
        if (topic, index) not in named:
            added.setdefault(topic, []).append(kind.FetchPartition(**{field: index}))
    whole = copy(request)
    whole.topics = request.topics + [
        kind(**{"topic" if isinstance(topic, str) else "topic_id": topic}, partitions=rows)
        for topic, rows in added.items()
    ]
    return whole
