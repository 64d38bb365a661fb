"""Tracks the partitions of Fetch (KIP-227) and ShareFetch (KIP-932) sessions, so that fault rules can match them.

This is needed because an incremental request lists only the partitions that have changed.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from copy import copy
from typing import Any

from klamm.faults.items import partition_of
from klamm.kproto import apis
from klamm.kproto.schema import ZERO_UUID

Key = tuple[str | bytes, int]
"""A topic name or topic id, and a partition index."""


class FetchSessionTracker:
    """Tracks the partitions of each fetch session.

    A broker passes the callback `known`, which returns the partitions of a request's session. In the proxy, which has
    no such callback, the tracker learns the partitions from the requests.
    """

    def __init__(self, known: Callable[[Any], Collection[Key]] | None = None) -> None:
        self._known = known
        self._learned: dict[int, dict[Key, None]] = {}
        self.left_out: dict[int, list[Key]] = {}
        """The partitions that a fault removed from each connection's share session, without the client knowing."""

    def whole(self, connection_id: int, request: Any) -> Any:
        """Return the request, expanded to all partitions of its session."""
        if request.__schema__.key not in (apis.FETCH, apis.SHARE_FETCH):
            return request
        if self._known is not None:
            return _with_partitions(request, self._known(request))
        whole = _with_partitions(request, self._learned.get(connection_id, ()))
        self._learned[connection_id] = dict.fromkeys(_keys(whole.topics))
        return whole

    def leave_out(self, connection_id: int, request: Any, failed: Any) -> None:
        """Modify a ShareFetch request so that it acquires no records from the partitions in `failed`."""
        if _epoch(request) > 0:
            forgotten = [
                type(request).ForgottenTopic(topic_id=topic_id, partitions=[index])
                for topic_id, index in _keys(failed.topics)
            ]
            request.forgotten_topics_data = [*request.forgotten_topics_data, *forgotten]
        if _epoch(request) >= 0:
            self.left_out[connection_id] = _keys(failed.topics)

    def repaired(self, connection_id: int, request: Any) -> Any:
        """Return the ShareFetch request, adding back the partitions that `leave_out` removed from its session."""
        left_out = self.left_out.pop(connection_id, None)
        return request if left_out is None else _with_partitions(request, left_out)

    def forget_connection(self, connection_id: int) -> None:
        self._learned.pop(connection_id, None)
        self.left_out.pop(connection_id, None)


def _epoch(request: Any) -> int:
    epoch: int = request.session_epoch if request.__schema__.key == apis.FETCH else request.share_session_epoch
    return epoch


def _keys(topics: Iterable[Any]) -> list[Key]:
    keys: list[Key] = []
    for topic in topics:
        name_or_id = getattr(topic, "topic", "") if topic.topic_id == ZERO_UUID else topic.topic_id
        for partition in topic.partitions:
            # A forgotten topic lists plain indexes, and a fetched topic lists structs.
            index = partition if isinstance(partition, int) else partition_of(partition)
            if index is not None:
                keys.append((name_or_id, index))
    return keys


def _with_partitions(request: Any, keys: Iterable[Key]) -> Any:
    """Return a copy of an incremental fetch request with the partitions in `keys` added.

    Partitions that the request already lists, or lists as forgotten, are not added.
    """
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
