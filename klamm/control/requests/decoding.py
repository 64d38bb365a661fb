"""Turns the entries of one broker's request log into `LoggedRequest` dictionaries, or into typed `Request` facts."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from klamm.control.requests.plain_form import PlainForm
from klamm.kproto import apis
from klamm.kproto.apis import APIS
from klamm.kproto.frame import RequestHeader
from klamm.kproto.uuids import uuid_bytes, uuid_text
from klamm.observations.reader import Content, Reader
from klamm.server.network.logged_frames import Exchange, exchanges_of
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Mapping

    from klamm.control.results import LoggedRequest
    from klamm.kproto.request import TopicPartition
    from klamm.runtime.steps import Work
    from klamm.server.network.request_log import Entry


class Request(NamedTuple):
    """A logged request as typed facts. The fields are those of `LoggedRequest`, with `content` for its two messages.

    `connection` is the node's id and the connection's number in that node.
    """

    time: float
    response_time: float | None
    connection: tuple[int, int]
    client_id: str | None
    api: str
    topics: list[str]
    groups: list[str]
    errors: list[str]
    content: Content

    @property
    def has_response(self) -> bool:
        return self.response_time is not None

    @property
    def fetch_offsets(self) -> dict[TopicPartition, int]:
        """The offsets that a Fetch request names."""
        return {(row.topic, row.partition): row.offset for row in self.content.fetches if row.offset is not None}

    @property
    def delivered(self) -> list[TopicPartition]:
        """The partitions for which a fetch has returned records."""
        return [(row.topic, row.partition) for row in self.content.fetches if row.has_records]


class EntryDecoder:
    """Decodes a broker's entries. Pass them in order, so that it can follow the fetch sessions.

    `epoch_ms` is the wall time at which the entries' clock was 0.
    """

    def __init__(self, node_id: int, topic_names: Mapping[bytes, str], epoch_ms: float) -> None:
        self._node_id, self._topic_names, self._epoch_ms = node_id, topic_names, epoch_ms
        self._reader = Reader(lambda topic_id: topic_names.get(topic_id) or uuid_text(topic_id))
        self._sessions: dict[tuple[int, int], dict[str, set[int]]] = {}
        """(Connection, API key) -> the partitions of the connection's fetch session, by topic."""

    def decode(self, entry: Entry, header: RequestHeader) -> Work[list[LoggedRequest]]:
        """Return the requests of an entry as plain data, for users."""
        logged = []
        for exchange in (yield from exchanges_of(entry, header)):
            logged.append((yield from self._plain(entry, header, exchange)))
            yield
        return logged

    def read(self, entry: Entry, header: RequestHeader) -> Work[list[Request]]:
        """Return the requests of an entry as typed facts, for klamm's own analyses."""
        requests = []
        for exchange in (yield from exchanges_of(entry, header)):
            plain = yield from self._plain(entry, header, exchange, is_outline=True)
            requests.append(
                Request(
                    plain["time"],
                    plain["response_time"],
                    (self._node_id, entry.connection),
                    header.client_id,
                    plain["api"],
                    plain["topics"],
                    plain["groups"],
                    plain["errors"],
                    (yield from self._reader.read(header.api_key, exchange)),
                )
            )
            yield
        return requests

    def _plain(
        self, entry: Entry, header: RequestHeader, exchange: Exchange, *, is_outline: bool = False
    ) -> Work[LoggedRequest]:
        """Convert an exchange. A message that cannot be decoded shows only its size."""
        api, form = APIS[header.api_key], PlainForm(self._topic_names, is_outline=is_outline)
        request: dict[str, Any] = {"bytes": exchange.request_bytes}
        if exchange.request is None:
            form.has_secret = True
        else:
            request = yield from form.of(exchange.request, header.api_version)
        topics, groups = list(form.topics), list(form.groups)
        form.errors.clear()
        response = response_ms = None
        if exchange.response_bytes is not None and entry.response_s is not None:
            response, response_ms = {"bytes": exchange.response_bytes}, self._epoch_ms + 1000 * entry.response_s
        if exchange.response is not None:
            response = yield from form.of(exchange.response, exchange.response_version)
        if api.key in (apis.FETCH, apis.SHARE_FETCH) and "topics" in request:
            topics = list(self._session_topics((entry.connection, api.key), request, form) | form.topics)
        return {
            "time": self._epoch_ms + 1000 * entry.time_s,
            "response_time": response_ms,
            "node": self._node_id,
            "connection": entry.connection,
            "client_id": header.client_id,
            "api": api.name,
            "version": header.api_version,
            "topics": topics,
            "groups": groups,
            "errors": list(form.errors),
            "request": request,
            "response": response,
        }

    def _session_topics(self, key: tuple[int, int], request: dict[str, Any], form: PlainForm) -> dict[str, None]:
        """Apply a fetch request to its session, and return the session's topics.

        An incremental fetch names only the partitions that have changed, so often none. If `since`, a reset or an
        eviction hides the start of the session, the result can therefore lack its idle topics.
        """

        def name(row: dict[str, Any]) -> str:
            return form.topic_name(uuid_bytes(row["topic_id"])) if "topic_id" in row else str(row["topic"])

        is_incremental = request.get("session_epoch", request.get("share_session_epoch", -1)) > 0
        session = self._sessions[key] = self._sessions.get(key, {}) if is_incremental else {}
        for row in request["topics"]:
            indexes = (each.get("partition", each.get("partition_index")) for each in row["partitions"])
            session.setdefault(name(row), set()).update(indexes)
        for row in request.get("forgotten_topics_data", ()):
            session.get(name(row), set()).difference_update(row["partitions"])
        return {topic: None for topic, indexes in session.items() if indexes}
