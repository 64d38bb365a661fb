"""Builds the rows of the report's `errors`. Each has a text for the user, and typed `facts` for the likely causes."""

from __future__ import annotations

import contextlib
import json
import re
import zlib
from functools import cache
from typing import TYPE_CHECKING, Final, TypeAlias

from klamm.kproto import apis
from klamm.kproto.apis import APIS
from klamm.kproto.errors import KafkaError, name_of
from klamm.kproto.message_summary import ReportedError, errors_in
from klamm.kproto.request import ANONYMOUS
from klamm.kproto.schema import Message
from klamm.server.network.rejections import Problem, Rejection
from klamm.system.descriptors import importing
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Callable

    from klamm.control.engine_interface import ReportRow
    from klamm.http.message import Request, Response
    from klamm.kproto.message_summary import TopicLookup

_ERRORS_MAX: Final = 3
"""The number of errors that are listed for one response."""
_MESSAGE_MAX: Final = 300
_PARSED_MAX: Final = 65536
_REFUSED_RECORD: Final = re.compile(rb'^\{"error_code":([45]\d\d).*', re.MULTILINE)
"""The line for a refused record in a response of the REST API v3, whose status is 200."""


class ErrorResponse(NamedTuple):
    """The error codes in a Kafka response. `principal` is "" if the client is anonymous, or its user is not known."""

    errors: list[ReportedError]
    principal: str


class HttpError(NamedTuple):
    """An error response of an HTTP service. `path` has no query, which could contain a secret."""

    service: str
    method: str
    path: str
    status: int
    message: str
    checksum: int


Facts: TypeAlias = ErrorResponse | HttpError | Rejection


def failure_row(
    time_ms: int, api_key: int, version: int, client_id: str | None, node_id: int, result: Message | Exception,
    names: TopicLookup, principal: str = ANONYMOUS,
) -> ReportRow:  # fmt: skip
    """Return the row for a request that failed, or whose response has error codes."""
    facts: Facts
    if isinstance(result, Message):
        reported = errors_in(result, names, _ERRORS_MAX + 1)
        words = [f"{each.name} for {each.where[:100]}" if each.where else each.name for each in reported[:_ERRORS_MAX]]
        if len(reported) > _ERRORS_MAX:
            words.append("and more")
        outcome = ", ".join(words)
    elif isinstance(result, KafkaError):
        reported = [ReportedError(name_of(result.code), "", result.message)]
        outcome = ": ".join(filter(None, (reported[0].name, _shown(api_key, result.message))))
    else:
        reported, outcome = [], f"connection closed: {_short(str(result))}"
    if reported:
        reported = [ReportedError(name, where[:300], _shown(api_key, message)) for name, where, message in reported]
        facts = ErrorResponse(reported, "" if principal == ANONYMOUS else principal)
    else:
        facts = Rejection(Problem.CLOSED, _short(str(result)), client_id)
    api = APIS[api_key].name
    return _row(
        time_ms, node_id, api, client_id, f"{api} v{version} from {client_id} at node {node_id}: {outcome}", facts
    )


def rejection_row(time_ms: int, node_id: int, place: str, rejection: Rejection) -> ReportRow:
    """Return the row for a failed connection or login. `place` names the listener or HTTP service."""
    facts = Rejection(rejection.problem, _short(rejection.detail), rejection.client_id, user=rejection.user)
    client = f" from {facts.client_id}" if facts.client_id else ""
    text = f"connection{client} to {place} at node {node_id}: {facts}"
    return _row(time_ms, node_id, "connection", facts.client_id, text, facts) | {"place": place}


def http_row(time_ms: int, node_id: int, service: str, request: Request, response: Response) -> ReportRow | None:
    """Return the row for an HTTP response, or None if it is not an error."""
    status, message, content = response.status, "", response.body[:_PARSED_MAX]
    if status < 400:
        if request.method != "POST" or not (refused := _REFUSED_RECORD.search(content)):
            return None
        status, content = int(refused[1]), refused[0]
    with contextlib.suppress(ValueError, AttributeError, RecursionError):
        body = json.loads(content)
        message = str(body.get("message") or body.get("error_description") or "")
    if not message and response.problem:  # its body would repeat the status
        from http import HTTPStatus

        message = f"{HTTPStatus(status).phrase}: {response.problem}"
    message = _short(message or content.decode("utf-8", "replace"))
    facts = HttpError(service, request.method[:10], request.path[:200], status, message, schema_checksum(request))
    text = f"{facts.method} {facts.path} to the {service} at node {node_id}: {status}, {message}"
    return _row(time_ms, node_id, "HTTP", None, text, facts)


def schema_checksum(request: Request) -> int:
    """Return a checksum that tells the schemas in requests to a subject apart, or 0 for other requests."""
    return zlib.crc32(request.body) if request.path.startswith("/subjects/") else 0


def _row(time_ms: int, node_id: int, api: str, client_id: str | None, text: str, facts: Facts) -> ReportRow:
    return {"time": time_ms, "node": node_id, "api": api, "client_id": client_id, "text": text, "facts": facts}


@cache
def _secret_functions() -> tuple[Callable[[int], bool], Callable[[str], str]]:
    """Import them on first use, because the errors of a healthy client have no message."""
    with importing():
        from klamm.proxy.secrets import may_have_secrets, redact

    return may_have_secrets, redact


def _shown(api_key: int, message: str | None) -> str:
    """Return an error message, unless it may quote a secret from the request. Topics have no secret settings."""
    if not message:
        return ""
    may_have_secrets, _ = _secret_functions()
    return "" if may_have_secrets(api_key) and api_key != apis.CREATE_TOPICS else _short(message)


def _short(text: str) -> str:
    _, redact = _secret_functions()
    text = " ".join(redact(text[: 10 * _MESSAGE_MAX]).split())
    return text if len(text) <= _MESSAGE_MAX else f"{text[:_MESSAGE_MAX]}..."
