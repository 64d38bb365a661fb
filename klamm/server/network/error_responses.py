"""Builds the response to a request that has failed as a whole, for any API, from the message schemas.

As in Kafka, the error goes in the response's top-level error field. If the response has no such field, the error is set
on each item (topic, partition, group, ...) that the request lists. A few APIs do both. The responses for fault rules
are built in `klamm/faults/injected_errors.py`.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Final

from klamm.kproto import apis
from klamm.kproto.errors import (
    CLUSTER_AUTHORIZATION_FAILED,
    GROUP_AUTHORIZATION_FAILED,
    LOST_FETCH_SESSION,
    UNKNOWN_SERVER_ERROR,
    CodeOnlyError,
    KafkaError,
    ProtocolError,
)
from klamm.kproto.schema import Field, Message, Struct
from klamm.runtime.steps import run_to_completion

if TYPE_CHECKING:
    from klamm.runtime.steps import Work
    from klamm.server.network.routes import Route

log = logging.getLogger(__name__)

_ROWS_PER_STEP: Final = 64
_PARTS_MAX: Final = 64
"""The maximum number of components of a compound name, such as a quota entity, that an error response repeats.

A valid name never has more components than this.
"""
_CODES: Final = frozenset({"error_code", "partition_error_code"})
_ERROR_FIELDS: Final = _CODES | {"error_message"}
_UNKNOWN: Final[dict[str, Any]] = {
    **dict.fromkeys(("node_id", "port", "base_offset", "committed_offset", "committed_leader_epoch"), -1),
    **dict.fromkeys(("low_watermark", "high_watermark", "timestamp", "leader_epoch", "producer_epoch"), -1),
    **dict.fromkeys(("num_partitions", "replication_factor"), -1),
    "records": b"",
}
"""The placeholder value, such as -1, that each of these fields has in an error response.

These values override both the schema's defaults and the values from the request.
"""
_UNKNOWN_IN: Final[dict[str, dict[str, Any]]] = {
    "DescribeShareGroupOffsetsResponsePartition": {"start_offset": -1, "leader_epoch": 0},
}
"""The placeholder values for fields of an error response that apply to only one struct, by struct class name."""
_NULL: Final = {apis.JOIN_GROUP: ("protocol_name", 7), apis.DESCRIBE_CLIENT_QUOTAS: ("entries", 0)}
"""For each API, a top-level field that is null in an error response, and the first version in which it is null."""
_WITH_RESULTS: Final = {
    apis.ALTER_PARTITION_REASSIGNMENTS: 32767, apis.ELECT_LEADERS: 32767, apis.FETCH: 12, apis.METADATA: 32767,
}  # fmt: skip
"""The APIs whose error responses repeat the top-level error in each result, with the last version that does so."""
_WITHOUT_MESSAGE: Final = (apis.SHARE_FETCH, apis.SHARE_ACKNOWLEDGE)
"""The APIs for which Kafka sends an error code without a message if the whole request fails."""
_REFUSALS: Final[dict[int, str | None]] = {
    **dict.fromkeys((
        apis.PRODUCE, apis.CREATE_PARTITIONS, apis.DESCRIBE_GROUPS, apis.DELETE_GROUPS, apis.DESCRIBE_CLIENT_QUOTAS,
        apis.DESCRIBE_USER_SCRAM_CREDENTIALS, apis.CONSUMER_GROUP_HEARTBEAT, apis.CONSUMER_GROUP_DESCRIBE,
        apis.SHARE_GROUP_HEARTBEAT, apis.SHARE_GROUP_DESCRIBE, apis.STREAMS_GROUP_HEARTBEAT,
        apis.STREAMS_GROUP_DESCRIBE, apis.SHARE_FETCH, apis.SHARE_ACKNOWLEDGE,
    )),
    apis.CREATE_TOPICS: "Authorization failed.",
}  # fmt: skip
"""Kafka's error message for an authorization failure, by API. None means that the message is null.

APIs that are not listed use the error code's default message.
"""
_REQUESTED_AS: Final = {"partition_index": "partition"}
"""Maps a response field's name to the name of the corresponding request field, where the two differ."""


def refusal(api_key: int, version: int, code: int) -> KafkaError:
    """Return the error for an authorization failure, with Kafka's message for this API."""
    if api_key == apis.FIND_COORDINATOR and version >= 4 and code != CLUSTER_AUTHORIZATION_FAILED:
        return KafkaError(code, "")
    if api_key == apis.DESCRIBE_SHARE_GROUP_OFFSETS and code == GROUP_AUTHORIZATION_FAILED:
        return CodeOnlyError(code)
    if api_key not in _REFUSALS:
        return KafkaError(code)
    return CodeOnlyError(code) if _REFUSALS[api_key] is None else KafkaError(code, _REFUSALS[api_key])


def error_response(route: Route, version: int, error: Exception, request: Message | None = None) -> Message:
    """Return the response to a request that failed with `error`. `request` is None if it could not be decoded.

    Raises ProtocolError if `error` is one, or if this version has no field in which to report the error.
    """
    return run_to_completion(error_response_in_steps(route, version, error, request))


def error_response_in_steps(route: Route, version: int, error: Exception, request: Message | None) -> Work[Message]:
    """Build the response to a failed request incrementally, yielding to the event loop between steps.

    This is the equivalent of `error_response` for requests with many items.
    """
    if isinstance(error, ProtocolError):
        raise error
    if not isinstance(error, KafkaError):
        log.error("%s version %d failed", route.api.name, version, exc_info=error)
        error = KafkaError(UNKNOWN_SERVER_ERROR)
    fields, key = route.response.__schema__.fields, route.api.key
    if key in _WITHOUT_MESSAGE:
        log.debug("%s failed: %s", route.api.name, error)
        error = CodeOnlyError(error.code)
    top = next((field for field in fields if field.name == "error_code"), None)
    results = None if key == apis.DESCRIBE_LOG_DIRS else _results(fields, version)
    has_results = results is not None and request is not None
    if top is not None and (top.exists_in(version) or (top.ignorable and not has_results)):
        response = route.response(**_unknown_values(fields, version), **_error_values(fields, version, error))
        if error.code in LOST_FETCH_SESSION:
            return response  # without the session's id and results
        if key == apis.FETCH and request is not None:
            response.session_id = request.session_id  # type: ignore[attr-defined]
        elif key in _NULL:
            null_field, null_since = _NULL[key]
            if version >= null_since:
                setattr(response, null_field, None)
        if version > _WITH_RESULTS.get(key, -1):
            return response
    elif has_results:
        response = route.response()
    else:
        raise ProtocolError(f"{route.api.name} failed ({error}), and version {version} has no field for the error")
    if results is None or request is None:
        return response
    if key == apis.ALTER_REPLICA_LOG_DIRS:
        rows = yield from _moved_replicas(results, version, error, request)
    elif key == apis.ALTER_USER_SCRAM_CREDENTIALS:
        rows = yield from _changed_users(results, error, request)
    else:
        rows = yield from _rows(results, version, error, request)
    setattr(response, results.name, rows)
    return response


def error_rows(holder: type[Struct], version: int, error: KafkaError, request: Struct) -> Work[tuple[str, list[Any]]]:
    """Return the name of the results array in `holder`, and an error result for each item that `request` lists.

    `holder` is a response class or a struct within one, and `request` is the matching part of the request.
    """
    results = _results(holder.__schema__.fields, version)
    assert results is not None
    return results.name, (yield from _rows(results, version, error, request))


def _results(fields: Sequence[Field], version: int) -> Field | None:
    """Return the array field that holds the per-item results, or None."""
    return next((field for field in fields if field.exists_in(version) and _leads_to_code(field, version)), None)


def _error_values(fields: Sequence[Field], version: int, error: KafkaError) -> dict[str, Any]:
    values = {**dict.fromkeys(_CODES, error.code), "error_message": error.sent}
    return {f.name: values[f.name] for f in fields if f.name in values and (f.exists_in(version) or f.ignorable)}


def _unknown_values(fields: Sequence[Field], version: int) -> dict[str, Any]:
    return {f.name: _UNKNOWN[f.name] for f in fields if f.name in _UNKNOWN and f.exists_in(version)}


def _leads_to_code(field: Field, version: int) -> bool:
    """Return whether a field is an array whose elements have an error code, directly or in nested arrays."""
    return (
        field.array
        and field.struct is not None
        and any(
            f.exists_in(version) and (f.name in _CODES or _leads_to_code(f, version))
            for f in field.struct.__schema__.fields
        )
    )


def _rows(results: Field, version: int, error: KafkaError, named: Struct) -> Work[list[Any]]:
    """Build an error result for each element in the first non-empty array of `named`, which is part of the request.

    The identifying fields, such as the topic name, are copied by name, because most have the same name in the request
    and the response.
    """
    assert results.struct is not None
    fields = results.struct.__schema__.fields
    errors, unknown = _error_values(fields, version, error), _unknown_values(fields, version)
    unknown.pop("producer_epoch", None)  # it is -1 only at the top level
    unknown |= _UNKNOWN_IN.get(results.struct.__name__, {})
    inner = None if errors else _results(fields, version)
    rows = []
    for element in _first_array(named, version):
        if isinstance(element, Struct):
            values = _identity(element, fields, version)
        else:
            values = {_place_of(element, fields): element}
        row = results.struct(**{**values, **unknown, **errors})
        if inner is not None:
            setattr(row, inner.name, (yield from _rows(inner, version, error, element)))
        rows.append(row)
        if not len(rows) % _ROWS_PER_STEP:
            yield
    return rows


def _first_array(named: Struct, version: int) -> Sequence[Any]:
    arrays = [f.name for f in named.__schema__.fields if f.array and f.exists_in(version)]
    return next((elements for name in arrays if (elements := getattr(named, name))), ())


def _identity(element: Struct, fields: Sequence[Field], version: int) -> dict[str, Any]:
    """Return the values of the fields that a request item and its result have in common."""
    shared = {f.name: f for f in element.__schema__.fields}
    values: dict[str, Any] = {}
    for field in fields:
        named = shared.get(field.name) or shared.get(_REQUESTED_AS.get(field.name, ""))
        if named is None or field.name in _ERROR_FIELDS or not (field.exists_in(version) or field.ignorable):
            continue
        if not field.array:
            values[field.name] = getattr(element, named.name)
        elif (
            field.struct is not None
            and named.struct is not None
            and not (field.ignorable or _leads_to_code(field, version))
        ):
            parts = (getattr(element, field.name) or ())[:_PARTS_MAX]
            values[field.name] = [field.struct(**_identity(p, field.struct.__schema__.fields, version)) for p in parts]
    return values


def _place_of(element: Any, fields: Sequence[Field]) -> str:
    """Return the name of the result field that must repeat `element`, a plain string or number from the request."""
    types = ("string",) if isinstance(element, str) else ("int32",)
    return next(f.name for f in fields if f.type in types and not f.array and f.name not in _ERROR_FIELDS)


def _moved_replicas(results: Field, version: int, error: KafkaError, request: Any) -> Work[list[Any]]:
    """Build the error results for AlterReplicaLogDirs.

    This API is a special case, because its request groups topics by directory but its response does not.
    """
    rows: list[Any] = []
    for directory in request.dirs:
        for row, topic in zip((yield from _rows(results, version, error, directory)), directory.topics, strict=True):
            row.topic_name = topic.name
            rows.append(row)
    return rows


def _changed_users(results: Field, error: KafkaError, request: Any) -> Work[list[Any]]:
    """Build the results for AlterUserScramCredentials, one for each user in the deletions or upsertions."""
    assert results.struct is not None
    rows = []
    for name in sorted({change.name for change in (*request.deletions, *request.upsertions)}):
        rows.append(results.struct(user=name, error_code=error.code, error_message=error.message))
        if not len(rows) % _ROWS_PER_STEP:
            yield
    return rows
