"""Evaluates the authorization rules of the API table against an `Authorizer`."""

from __future__ import annotations

from collections.abc import Callable, Collection
from copy import copy
from functools import cache
from types import GeneratorType
from typing import TYPE_CHECKING, Any, Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.uuids import ZERO
from klamm.metadata.image.image import GROUP_RESOURCE, TOPIC_RESOURCE
from klamm.runtime.steps import Work, in_parts
from klamm.server.network.error_responses import error_rows, refusal
from klamm.server.network.responses import decoded_response
from klamm.server.network.split_requests import completed
from klamm.server.security.access import AccessCheck
from klamm.server.security.permissions import CLUSTER, Authorizer, Operation, Resource, ResourceType, log_denial
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.kproto.request import RequestContext
    from klamm.kproto.schema import Struct
    from klamm.server.broker import Broker
    from klamm.server.network.routes import HandlerResult, Resources, Route

_ERRORS: Final = {
    ResourceType.TOPIC: errors.TOPIC_AUTHORIZATION_FAILED,
    ResourceType.GROUP: errors.GROUP_AUTHORIZATION_FAILED,
    ResourceType.CLUSTER: errors.CLUSTER_AUTHORIZATION_FAILED,
    ResourceType.TRANSACTIONAL_ID: errors.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
}
_CONFIG_TYPES: Final = {TOPIC_RESOURCE: ResourceType.TOPIC, GROUP_RESOURCE: ResourceType.GROUP}
_NAMES: Final = ("name", "topic", "topic_name", "group_id", "transactional_id", "resource_name")
"""The field names that can hold an element's resource name."""
_OPERATION_FIELDS: Final = {
    "cluster_authorized_operations": ResourceType.CLUSTER,
    "topic_authorized_operations": ResourceType.TOPIC,
    "authorized_operations": ResourceType.GROUP,
}
_ELEMENTS_PER_STEP: Final = 128


class _Refused(NamedTuple):
    """The denied elements of one array in a request. They are not passed to the handler."""

    check: AccessCheck
    place: int
    """The index in the outer array if the array is nested, and 0 if not."""
    rest: Struct
    """A copy of the request, or of the outer element, that contains only the denied elements."""
    code: int
    is_all: bool


class _OperationFields(NamedTuple):
    """Describes where a response has its authorized-operations bit masks (KIP-430)."""

    array: str
    """The name of the array whose elements each have a bit mask, or "" if the mask is a top-level field."""
    name: str
    type: ResourceType

    def are_requested(self, request: Any) -> bool:
        return bool(getattr(request, f"include_{self.name}", True))


@cache
def _operation_fields(response: type[Struct]) -> tuple[_OperationFields, ...]:
    fields = response.__schema__.fields
    candidates = [("", field.name) for field in fields]
    candidates += [
        (field.name, inner.name) for field in fields if field.struct for inner in field.struct.__schema__.fields
    ]
    return tuple(
        _OperationFields(array, name, _OPERATION_FIELDS[name])
        for array, name in candidates
        if name in _OPERATION_FIELDS
    )


def handle_allowed(
    authorizer: Authorizer,
    broker: Broker,
    route: Route,
    context: RequestContext,
    handle: Callable[[Any], HandlerResult],
    request: Any,
) -> Work[HandlerResult]:
    """Call `handle` with the authorized part of a request."""
    return Authorization(authorizer, broker, route, context).handle(request, handle)


class Authorization:
    """Authorizes one request, and filters its response."""

    def __init__(self, authorizer: Authorizer, broker: Broker, route: Route, context: RequestContext) -> None:
        self._authorizer, self._broker, self._route, self._context = authorizer, broker, route, context
        self._refused: list[_Refused] = []
        self._lists: list[tuple[AccessCheck, int]] = []

    def allows_topic(self, topic: Resources) -> bool:
        """Return whether the ACLs allow this API for one topic, given by name or id.

        For a transactional Produce request, `topic` is a pair of the topic and the transactional id.
        """
        if isinstance(topic, tuple):
            topic, transactional_id = topic
            if self._is_refused(Operation.WRITE, Resource(ResourceType.TRANSACTIONAL_ID, transactional_id)):
                return False
        for check in self._route.row.access:
            if check.type is ResourceType.TOPIC:
                name = self._topic_name(topic) if isinstance(topic, bytes) else topic
                if name is None or self._is_refused(check.operation, Resource(check.type, name)):
                    return False
        return True

    def handle(self, request: Any, handle: Callable[[Any], HandlerResult]) -> Work[HandlerResult]:
        """Pass the authorized part of a request to `handle`. Denied elements get errors or are left out of listings.

        Raises KafkaError if the whole request is denied.
        """
        request = copy(request)
        for check in self._route.row.access:
            if (check.when is not None and not check.when(self._broker, request)) or self._suffices(check.instead):
                continue
            if check.field:
                yield from self._check_field(check, request)
            elif check.listed:
                self._lists.append((check, 0))
            else:
                self._require(check.operation, CLUSTER)
        result = handle(request)
        if isinstance(result, GeneratorType):
            result = yield from result
        operation_fields = [
            fields for fields in _operation_fields(self._route.response) if fields.are_requested(request)
        ]
        hiding = [check.hide for check in self._route.row.access if check.hide is not None]
        if not self._refused and not self._lists and not operation_fields and not hiding:
            return result
        response: Any = yield from completed(result)
        if response is None:
            raise ProtocolError("authorization failed for a request that has no response (acks=0)")
        response = yield from decoded_response(response, self._route, self._context.api_version)
        if getattr(response, "error_code", errors.NONE):
            return response  # type: ignore[no-any-return]
        for check, outer_index in self._lists:
            yield from self._leave_out(check, outer_index, response)
        for fields in operation_fields:
            yield from self._limit_operations(fields, response)
        for hide in hiding:
            hide(self._authorizer, self._context, response)
        yield from self._add_errors(response)
        return response  # type: ignore[no-any-return]

    # -- permissions

    def _suffices(self, instead: tuple[Operation, ResourceType] | None) -> bool:
        if instead is None:
            return False
        operation, kind = instead
        if kind is ResourceType.CLUSTER:
            return not self._is_refused(operation, CLUSTER)
        return self._authorizer.is_allowed_on_any(self._context, operation, kind)

    def _is_refused(self, operation: Operation, resource: Resource) -> bool:
        return bool(self._authorizer.refused(self._context, operation, (resource,)))

    def _require(self, operation: Operation, resource: Resource) -> None:
        if self._is_refused(operation, resource):
            log_denial(self._context, operation, resource)
            raise self._refusal(_ERRORS[resource.type])

    def _refusal(self, code: int) -> KafkaError:
        return refusal(self._context.api_key, self._context.api_version, code)

    # -- the request

    def _check_field(self, check: AccessCheck, request: Any) -> Work[None]:
        outer, _, name = check.field.rpartition(".")
        if outer:
            setattr(request, outer, [copy(element) for element in getattr(request, outer)])
        for outer_index, holder in enumerate(getattr(request, outer) if outer else (request,)):
            if not _exists(holder, name, self._context.api_version):
                return
            value = getattr(holder, name)
            if isinstance(value, str):
                assert check.type is not None
                self._require(check.operation, Resource(check.type, value))
            elif value:
                yield from self._check_elements(check, outer_index, holder, name)
            elif check.listed:
                self._lists.append((check, outer_index))

    def _check_elements(self, check: AccessCheck, outer_index: int, holder: Any, name: str) -> Work[None]:
        allowed: list[Any] = []
        refused: dict[int, list[Any]] = {}
        passes_unknown_ids = self._context.api_version in check.passes_unknown_ids
        for part in in_parts(getattr(holder, name), _ELEMENTS_PER_STEP):
            resources = [self._resource_of(check, element) for element in part]
            named = {resource for resource in resources if resource is not None}
            denied_resources = self._authorizer.refused(self._context, check.operation, named) if named else ()
            for denied in denied_resources:
                log_denial(self._context, check.operation, denied)
            for element, resource in zip(part, resources, strict=True):
                if resource is not None and resource in denied_resources:
                    refused.setdefault(_ERRORS[resource.type], []).append(element)
                elif resource is None and not passes_unknown_ids and self._has_unknown_id(element):
                    refused.setdefault(errors.UNKNOWN_TOPIC_ID, []).append(element)
                else:
                    allowed.append(element)
            if len(part) == _ELEMENTS_PER_STEP:
                yield
        if not refused:
            return
        if check.on_refusal is not None:
            check.on_refusal(holder)
        for code, elements in refused.items():
            rest = copy(holder)
            setattr(rest, name, elements)
            self._refused.append(_Refused(check, outer_index, rest, code, not allowed))
        setattr(holder, name, allowed)

    def _resource_of(self, check: AccessCheck, element: Any) -> Resource | None:
        """Return the resource that an element refers to, or None if it needs no check."""
        if check.type is ResourceType.CLUSTER:
            return CLUSTER
        name = element if isinstance(element, str) else self._name_of(element)
        if check.type is None:
            kind = _CONFIG_TYPES.get(element.resource_type)
            return CLUSTER if kind is None or name is None else Resource(kind, name)
        if name is None or (check.is_for_new and name in self._broker.metadata.image.topics.by_name):
            return None
        return Resource(check.type, name)

    def _name_of(self, element: Any) -> str | None:
        topic_id = getattr(element, "topic_id", ZERO)
        if topic_id != ZERO:
            return self._topic_name(topic_id)
        return next((getattr(element, name) for name in _NAMES if hasattr(element, name)), None)

    def _has_unknown_id(self, element: Any) -> bool:
        topic_id = getattr(element, "topic_id", ZERO)
        return topic_id != ZERO and self._topic_name(topic_id) is None

    def _topic_name(self, topic_id: bytes) -> str | None:
        topic = self._broker.metadata.image.topics.by_id.get(topic_id)
        return None if topic is None else topic.name

    # -- the response

    def _leave_out(self, check: AccessCheck, outer_index: int, response: Any) -> Work[None]:
        """Remove the resources that the client may not see from the response's listing."""
        outer, _, name = check.listed.rpartition(".")
        holder = getattr(response, outer)[outer_index] if outer else response
        visible: list[Any] = []
        for part in in_parts(getattr(holder, name), _ELEMENTS_PER_STEP):
            named = {row: self._resource_of(check, part[row]) for row in range(len(part))}
            resources = {resource for resource in named.values() if resource is not None}
            refused = self._authorizer.refused(self._context, check.operation, resources) if resources else ()
            visible += [part[row] for row, resource in named.items() if self._is_visible(part[row], resource, refused)]
            yield
        setattr(holder, name, visible)

    def _is_visible(self, row: Any, resource: Resource | None, refused: Collection[Resource]) -> bool:
        """Return whether a listing may show a row. A topic that was deleted meanwhile cannot be authorized."""
        return not self._has_unknown_id(row) if resource is None else resource not in refused

    def _limit_operations(self, fields: _OperationFields, response: Any) -> Work[None]:
        """Clear the denied operations from the response's bit masks.

        As in Kafka, a resource's whole mask is cleared if the client lacks DESCRIBE on the resource.
        """
        for part in in_parts(getattr(response, fields.array) if fields.array else [response], _ELEMENTS_PER_STEP):
            named = [CLUSTER if not fields.array else Resource(fields.type, self._name_of(row) or "") for row in part]
            for operation in Operation:
                refused = self._authorizer.refused(self._context, operation, set(named))
                removed = ~0 if operation is Operation.DESCRIBE else 1 << operation
                for row, resource in zip(part, named, strict=True):
                    if resource in refused and getattr(row, fields.name) > 0:
                        setattr(row, fields.name, getattr(row, fields.name) & ~removed)
            yield

    def _add_errors(self, response: Any) -> Work[None]:
        results = []
        for refused in self._refused:
            outer = refused.check.field.rpartition(".")[0]
            holder = getattr(response, outer)[refused.place] if outer else response
            error = self._refusal(refused.code)
            name, rows = yield from error_rows(type(holder), self._context.api_version, error, refused.rest)
            results.append((holder, name, rows))
            if refused.is_all:  # the handler got an empty array, which some APIs take to mean everything
                setattr(holder, name, [])
                if hasattr(holder, "next_cursor"):
                    holder.next_cursor = None
        for holder, name, rows in results:
            setattr(holder, name, [*getattr(holder, name), *rows])


def _exists(holder: Struct, name: str, version: int) -> bool:
    return any(field.name == name and field.exists_in(version) for field in holder.__schema__.fields)
