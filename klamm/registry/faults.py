"""Applies fault rules to the requests that clients send to the Schema Registry's port."""

from __future__ import annotations

import re
from http import HTTPStatus
from typing import TYPE_CHECKING, Final
from urllib.parse import unquote

from klamm.faults import rules
from klamm.http.message import CloseConnection
from klamm.registry import errors
from klamm.registry.api import error_response
from klamm.runtime.steps import waited

if TYPE_CHECKING:
    from klamm.faults.rules import Rule
    from klamm.http.message import Handler, Request, Response
    from klamm.runtime.steps import Work
    from klamm.server.network.injected_fault import BrokerFaults

_MESSAGES: Final = {
    errors.INCOMPATIBLE: "Schema being registered is incompatible with an earlier schema",
    errors.INVALID_SCHEMA: "Invalid schema",
    errors.INVALID_VERSION: "Invalid version",
    errors.INVALID_LEVEL: "Invalid compatibility level",
    errors.STORE_FAILED: "Error in the backend data store",
    errors.STORE_TIMED_OUT: "Operation timed out",
    errors.FORWARDING_FAILED: "Error while forwarding the request to the primary",
    errors.NO_PRIMARY: "Leader not known.",
}


def serve_with_faults(faults: BrokerFaults, request: Request, handler: Handler) -> Work[Response]:
    """Pass a request to `handler`, and inject the fault of the rule that applies. Raises CloseConnection."""
    path = unquote(request.path)
    rule = yield from faults.registry_rule_for(request.method, path)
    if rule is None:
        return (yield from waited(handler(request)))
    if rule.do == rules.ERROR and not rule.is_forwarded:
        return _injected(rule.error, path)
    if rule.do != rules.ERROR and rule.side == rules.REQUEST:
        yield from _disturb(faults, rule)
        return (yield from waited(handler(request)))
    faults.underway[rule.id] += 1
    try:
        response = yield from waited(handler(request))
    finally:
        faults.underway[rule.id] -= 1
    if rule.do == rules.ERROR:
        return _injected(rule.error, path)
    yield from _disturb(faults, rule)
    return response


def _disturb(faults: BrokerFaults, rule: Rule) -> Work[None]:
    if rule.do == rules.CLOSE:
        raise CloseConnection
    if rule.do == rules.RUN:
        yield rule.run_control()
    elif rule.do == rules.HOLD or rule.delay_ms:
        yield from faults.hold(rule, rule.delay_ms if rule.do == rules.DELAY else None)


def _injected(code: int, path: str) -> Response:
    """Build the response for an error code. As in Confluent's registry, a "not found" names what the path asks for."""
    named = dict(re.findall("/(subjects|versions|ids)/([^/]+)", path))
    status = HTTPStatus(int(str(code)[:3]))
    messages = {
        **_MESSAGES,
        errors.SUBJECT_NOT_FOUND: errors.subject_not_found(named.get("subjects", "")).message,
        errors.VERSION_NOT_FOUND: f"Version {named.get('versions', 'latest')} not found.",
        errors.SCHEMA_NOT_FOUND: errors.schema_not_found(named.get("ids", "")).message,
    }
    return error_response(code, messages.get(code, f"HTTP {status.value} {status.phrase}"))
