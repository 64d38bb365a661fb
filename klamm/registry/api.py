"""The HTTP layer of the Schema Registry: routing, content negotiation and error responses."""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from typing import Any, Final, Protocol

from klamm.http.message import Request, Response
from klamm.http.routes import InvalidPathError, Routes
from klamm.kproto import errors as kafka_errors
from klamm.kproto.errors import KafkaError
from klamm.log.state_machine import BatchTooLargeError
from klamm.registry.call import RegistryCall, split_context
from klamm.registry.errors import (
    FORWARDING_FAILED,
    INVALID_SCHEMA,
    NO_PRIMARY,
    SCHEMA_TOO_LARGE,
    STORE_FAILED,
    STORE_TIMED_OUT,
    RegistryError,
)
from klamm.registry.operations import OPERATIONS, PARSING, READING_ALL, READING_BODIES, Operations, RawText, Result
from klamm.runtime.reply import Reply
from klamm.schemas.json_text import compact_json

log = logging.getLogger(__name__)

V1: Final = "application/vnd.schemaregistry.v1+json"
_TYPES: Final = (V1, "application/vnd.schemaregistry+json", "application/json")
_BODY_TYPES: Final = (*_TYPES, "application/octet-stream")
_STORE_CODES: Final = {
    kafka_errors.REQUEST_TIMED_OUT: STORE_TIMED_OUT,
    kafka_errors.NOT_COORDINATOR: NO_PRIMARY,  # the request had no effect
    kafka_errors.NOT_LEADER_OR_FOLLOWER: FORWARDING_FAILED,  # the request was in flight, and may have taken effect
}
_EXPECTED: Final = (RegistryError, KafkaError, RecursionError)


class Store(Protocol):
    """Executes commands on the state of the registry."""

    def execute(
        self,
        command: Callable[[Operations, int], Result],
        *,
        body_bytes: int = 0,
        parses: bool = False,
        reads_all: bool = False,
    ) -> Any | Reply[Any]:
        """Run `command(operations, current time)`, and return its response once its records are committed.

        The keyword arguments tell the store whether the command may be slow:

        - `body_bytes` is the request size.
        - `parses` means that the command may parse schemas.
        - `reads_all` means that it iterates over all schemas.

        Raises KafkaError if this node cannot execute the command. Errors of the command itself propagate.
        """
        ...


class RegistryApi:
    """The Schema Registry's HTTP handler."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._routes: Routes[Callable[[Operations, RegistryCall], Result]] = Routes()
        for method, template, operation in OPERATIONS:
            self._routes.add(method, template, operation)

    def changes(self, request: Request) -> bool:
        """Return whether a request can modify the registry.

        The HTTP method is not enough to tell, because lookups and compatibility checks are read-only POST requests.
        """
        if request.method in ("GET", "HEAD", "OPTIONS"):
            return False
        try:
            _, path = split_context(request.path)
            route = self._routes.find(request.method, path)
        except InvalidPathError:
            return True
        return route is None or route.handler not in READING_BODIES

    def __call__(self, request: Request) -> Response | Reply[Response]:
        context, path = split_context(request.path)
        method = "GET" if request.method == "HEAD" else request.method
        try:
            route = self._routes.find(method, path)
        except InvalidPathError as error:
            return error_response(400, str(error), V1)
        if route is None:
            return error_response(404, f"{request.path} is not a path of the Schema Registry's API", None)
        if route.handler is None:
            allowed = {*route.methods, "OPTIONS", *(["HEAD"] if "GET" in route.methods else [])}
            refusal = error_response(405, f"{request.path} supports only {', '.join(route.methods)}", None)
            response = Response(200, b"", V1) if request.method == "OPTIONS" else refusal
            return response._replace(headers=[("Allow", ",".join(sorted(allowed)))])
        content_type = _accepted_type(request.headers.get("accept", "*/*"))
        if content_type is None:
            return error_response(406, f"responses are only available as {', '.join(_TYPES)}", None)
        body_type = request.headers.get("content-type", V1).partition(";")[0].strip().lower()
        if request.body and body_type not in _BODY_TYPES:
            return error_response(
                415, f"the body of a request must be {', '.join(_TYPES)}, not {body_type}", content_type
            )
        return self._execute(request, route.handler, route.names, context, content_type)

    def _execute(
        self,
        request: Request,
        operation: Callable[[Operations, RegistryCall], Result],
        names: Mapping[str, str],
        context: str,
        content_type: str,
    ) -> Response | Reply[Response]:
        parameters = request.parameters()
        warnings: set[str] = set()  # a store may run the command several times

        def command(operations: Operations, now_ms: int) -> Result:
            call = RegistryCall(names, parameters, request.body, context, now_ms)
            decision = operation(operations, call)
            warnings.update(call.warnings)
            return decision

        def succeeded(outcome: Any) -> Response:
            for warning in sorted(warnings):
                log.warning("%s %s: %s", request.method, request.path, warning)
            return _response(outcome, content_type)

        body_bytes, reads_all = len(request.body), operation in READING_ALL
        parses = operation in PARSING or bool(parameters.get("format"))
        try:
            result = self._store.execute(command, body_bytes=body_bytes, parses=parses, reads_all=reads_all)
        except _EXPECTED as error:
            return _failed(error, content_type)
        if not isinstance(result, Reply):
            return succeeded(result)
        pending: Reply[Response] = Reply()

        def resolved(outcome: Any) -> None:
            if isinstance(outcome, _EXPECTED):
                pending.resolve(_failed(outcome, content_type))
            else:
                pending.resolve(outcome if isinstance(outcome, Exception) else succeeded(outcome))

        result.then(resolved)
        return pending


def _accepted_type(accept: str) -> str | None:
    """Choose the supported media type with the highest quality in an Accept header, or return None."""
    best_type: str | None = None
    best_quality = 0.0
    for part in accept.lower().split(","):
        wanted, *parameters = (piece.strip() for piece in part.split(";"))
        quality = 1.0
        for parameter in parameters:
            if parameter.startswith("q="):
                try:
                    quality = float(parameter[2:])
                except ValueError:
                    quality = 0.0
        matching = next((name for name in _TYPES if wanted in (name, "*/*", "application/*")), None)
        if matching is not None and quality > best_quality:
            best_type, best_quality = matching, quality
    return best_type


def _response(result: Any, content_type: str) -> Response:
    if result is None:
        return Response(204)
    text = result if isinstance(result, RawText) else compact_json(result)
    return Response(200, text.encode("utf-8", "replace"), content_type)


def _failed(error: RegistryError | KafkaError | RecursionError, content_type: str) -> Response:
    if isinstance(error, RegistryError):
        return error_response(error.code, error.message, content_type)
    if isinstance(error, RecursionError):
        return error_response(INVALID_SCHEMA, "Invalid schema: its types are nested too deeply", content_type)
    if isinstance(error, BatchTooLargeError):
        return error_response(SCHEMA_TOO_LARGE, error.message or "the schema is too large", content_type)
    message = error.message or kafka_errors.info(error.code).message
    return error_response(
        _STORE_CODES.get(error.code, STORE_FAILED), f"Error while accessing _schemas: {message}", content_type
    )


def error_response(code: int, message: str, content_type: str | None = V1) -> Response:
    """Build an error response. `code` is one of Confluent's five-digit error codes, or a plain HTTP status."""
    body = compact_json({"error_code": code, "message": message}).encode("utf-8", "replace")
    return Response(code if code < 1000 else code // 100, body, content_type)
