"""Decodes the raw entries of one broker's request log into `LoggedRequest` dictionaries."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Any

from klamm.control.requests.plain_form import PlainForm
from klamm.kproto import apis
from klamm.kproto.apis import APIS
from klamm.kproto.catalog import message_class
from klamm.kproto.errors import ProtocolError
from klamm.kproto.frame import RequestHeader
from klamm.kproto.uuids import uuid_bytes
from klamm.proxy.exchange import response_start
from klamm.server.network.frame_outline import expanded
from klamm.server.network.logged_frames import decoded, split_frames

if TYPE_CHECKING:
    from collections.abc import Mapping

    from klamm.control.results import LoggedRequest
    from klamm.runtime.steps import Work
    from klamm.server.network.request_log import Entry


class EntryDecoder:
    """Decodes a broker's entries. Pass them in order, so that it can follow the fetch sessions.

    `epoch_ms` is the wall time at which the entries' clock was 0.
    """

    def __init__(self, node_id: int, topic_names: Mapping[bytes, str], epoch_ms: float) -> None:
        self._node_id, self._topic_names, self._epoch_ms = node_id, topic_names, epoch_ms
        self._sessions: dict[tuple[int, int], dict[str, set[int]]] = {}
        """(Connection, API key) -> the partitions of the connection's fetch session, by topic."""

    def decode(self, entry: Entry, header: RequestHeader) -> Work[list[LoggedRequest]]:
        """Decode the requests of an entry, with their responses."""
        api, version = APIS[header.api_key], header.api_version
        frames, at, logged = expanded(entry.request, entry.request_gaps), 0, list["LoggedRequest"]()
        response_ms, responses = None, iter(list[memoryview]())
        if entry.response_s is not None:
            response_ms = self._epoch_ms + 1000 * entry.response_s
            responses = split_frames(expanded(entry.response, entry.response_gaps))
        next_response = next(responses, None)
        for _ in range(entry.count):
            form, correlation_id = PlainForm(self._topic_names), frames[at + 4 : at + 8]
            request, at = yield from _request(form, entry, header, frames, at)
            topics, groups, response = list(form.topics), list(form.groups), None
            form.errors.clear()
            if next_response is not None and next_response[:4] == correlation_id and request.get("acks") != 0:
                response = yield from _response(form, api, version, next_response)
                next_response = next(responses, None)
            if api.key in (apis.FETCH, apis.SHARE_FETCH) and "topics" in request:
                topics = list(self._session_topics((entry.connection, api.key), request, form) | form.topics)
            logged.append(
                {
                    "time": self._epoch_ms + 1000 * entry.time_s,
                    "response_time": None if response is None else response_ms,
                    "node": self._node_id,
                    "connection": entry.connection,
                    "client_id": header.client_id,
                    "api": api.name,
                    "version": version,
                    "topics": topics,
                    "groups": groups,
                    "errors": list(form.errors),
                    "request": request,
                    "response": response,
                }
            )
            yield
        return logged

    def _session_topics(self, key: tuple[int, int], request: dict[str, Any], form: PlainForm) -> dict[str, None]:
        """Apply a fetch request to its session, and return the session's topics.

        An incremental fetch names only the partitions that have changed, so often none.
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


def _request(
    form: PlainForm, entry: Entry, header: RequestHeader, frames: memoryview, at: int
) -> Work[tuple[dict[str, Any], int]]:
    """Decode the request at `at`. Return it, or only its size if that fails, and the position of the next request."""
    kind = message_class(f"{APIS[header.api_key].name}Request")
    with contextlib.suppress(ProtocolError):
        message, end = yield from decoded(kind, frames, at + header.body, header.api_version)
        if len(entry.request) > header.body or not entry.request_gaps:  # otherwise only the header was kept
            return (yield from form.of(message, header.api_version)), end + 4
    form.has_secret = True
    return {"bytes": len(frames)}, len(frames)


def _response(form: PlainForm, api: apis.Api, version: int, frame: memoryview) -> Work[dict[str, Any]]:
    """Decode a response, or return only its size if it is garbled or was too large to keep."""
    with contextlib.suppress(ProtocolError):
        start, version = response_start(api, version, frame)
        message, end = yield from decoded(message_class(f"{api.name}Response"), frame, start, version)
        if end == len(frame):  # otherwise a garbled length may have moved secrets or records into other fields
            return (yield from form.of(message, version))
    return {"bytes": len(frame)}
