"""Injects errors for only some items of a request, such as some of its partitions.

The server receives a request with the remaining items, and the injected errors are merged into its response.
"""

from __future__ import annotations

from collections.abc import Sequence
from copy import copy
from typing import TYPE_CHECKING, Any, Final

from klamm.faults.injected_errors import (
    ERROR_FIELDS,
    ITEM_ERRORS,
    WITH_GROUP_ERRORS,
    has_error_field,
    inject_error,
    injected_response,
)
from klamm.faults.items import Item, item_arrays, part_of, partition_of, topic_of
from klamm.kproto import apis, errors
from klamm.kproto.catalog import message_class

if TYPE_CHECKING:
    from klamm.faults.rules import Rule
    from klamm.kproto.message_summary import TopicLookup
    from klamm.kproto.schema import Message, Struct

_WIDE_ERRORS: Final = frozenset(
    {
        *errors.LOST_FETCH_SESSION, errors.SHARE_SESSION_NOT_FOUND, errors.INVALID_SHARE_SESSION_EPOCH,
        errors.SHARE_SESSION_LIMIT_REACHED, errors.REBOOTSTRAP_REQUIRED, errors.NOT_CONTROLLER,
        errors.CLUSTER_AUTHORIZATION_FAILED, errors.COORDINATOR_LOAD_IN_PROGRESS, errors.COORDINATOR_NOT_AVAILABLE,
        errors.NOT_COORDINATOR, errors.GROUP_AUTHORIZATION_FAILED, errors.GROUP_ID_NOT_FOUND, errors.NON_EMPTY_GROUP,
        errors.UNKNOWN_MEMBER_ID, errors.STALE_MEMBER_EPOCH,
    }
)  # fmt: skip
"""The error codes that apply to a whole session, group or node.

Clients expect them only in the outer error field, if the response has such a field.
"""
SENT_WITHOUT_ITEMS: Final = frozenset({apis.METADATA, apis.FETCH, apis.SHARE_FETCH, apis.SHARE_ACKNOWLEDGE})
"""The APIs whose requests are sent to the server even if all their items fail.

This is needed because the server still has to list the brokers (Metadata), or to advance the session epoch.
"""
_IDS: Final = ("group_id", "transactional_id", "key", "producer_id", "resource_type", "resource_name")


def failing_items(rule: Rule, request: Message, version: int, items: Sequence[Item]) -> frozenset[Item] | None:
    """Return the items that get the rule's error, or None if the whole request fails."""
    if _fails_as_a_whole(rule, request, version):
        return None
    key = request.__schema__.key
    failing = frozenset(item for item in items if rule.matches_item(item))
    if rule.error in _WIDE_ERRORS and key in WITH_GROUP_ERRORS:
        groups = {item.group for item in failing}
        return frozenset(item for item in items if item.group in groups)
    is_for_items = rule.names_topics or (key in SENT_WITHOUT_ITEMS and rule.error in ITEM_ERRORS)
    if not is_for_items and failing.issuperset(items):
        return None
    return failing


def _fails_as_a_whole(rule: Rule, request: Message, version: int) -> bool:
    """Return whether the rule's error fails the whole request, whichever items the rule selects."""
    key = request.__schema__.key
    if rule.fails_whole or not item_arrays(request):
        return True
    if key == apis.DESCRIBE_LOG_DIRS:  # its errors belong to directories
        return True
    fields = [field for field in _response_class(key).__schema__.fields if field.exists_in(version)]
    item_classes = [field.struct for field in fields if field.array and field.struct]
    if not any(has_error_field(cls, version) for cls in item_classes):
        return True
    has_top_level_error = any(field.name in ERROR_FIELDS for field in fields)
    return rule.error in _WIDE_ERRORS and has_top_level_error


class ItemErrors:
    """Splits a request in which only some items fail, and adds their injected errors to the response.

    - `whole` is the request, expanded to all partitions of its fetch session.
    - `rest` is the part of the request to send to the server, or None.
    - `withheld` is the part that the server must not apply, or None.
    """

    def __init__(
        self,
        request: Any,
        whole: Message,
        version: int,
        failing: Sequence[tuple[Rule, frozenset[Item]]],
        names: TopicLookup,
    ) -> None:
        api = apis.APIS[request.__schema__.key]
        self._names, self._class = names, _response_class(api.key)
        self._order = injected_response(whole, api, version, errors.UNKNOWN_SERVER_ERROR, at="topics")
        self._errors: list[tuple[Rule, Message | None]] = []
        for rule, items in failing:
            part = part_of(whole, names, items.__contains__)
            assert part is not None
            is_deep = rule.names_topics and rule.error not in _WIDE_ERRORS
            failed = injected_response(part, api, version, rule.error, at="topics" if is_deep else "items")
            self._errors.append((rule, failed))
        withheld = {item for rule, items in failing if not rule.is_forwarded for item in items}
        self.withheld = part_of(whole, names, withheld.__contains__)
        # Forward a Fetch unchanged. It has no side effects except on its session, which must stay intact.
        rest = copy(request) if api.key == apis.FETCH else part_of(request, names, lambda item: item not in withheld)
        if rest is None and api.key in SENT_WITHOUT_ITEMS and version > 0:  # in Metadata v0, [] means all topics
            rest = copy(request)
            rest.topics = []
        if rest is not None and api.key in (apis.FETCH, apis.SHARE_FETCH):
            rest = copy(rest)
            rest.max_wait_ms = 0  # as in Kafka, an error ends the wait
        self.rest: Message | None = rest

    def added_to(self, response: Message | None) -> Message:
        """Merge the injected errors into `response`, which is the server's response to `self.rest`.

        If `response` is None, the errors are merged into an empty response.
        """
        response = response or self._class()
        if not getattr(response, "error_code", errors.NONE):
            for rule, failed in self._errors:
                self._merge(rule, response, failed, self._order)
        return response

    def _merge(self, rule: Rule, into: Struct, failed: Struct | None, order: Struct | None) -> None:
        """Merge the entries of `failed` into `into`.

        Entries keep the request's order, which `order` has, because some clients rely on it.
        """
        for field in into.__schema__.fields:
            if not field.array or not field.struct:
                continue
            failed_rows = getattr(failed, field.name, None)
            if not failed_rows:
                continue
            rows = {self._identity(row): row for row in getattr(into, field.name) or ()}
            ordered = {self._identity(row): row for row in getattr(order, field.name, ())}
            for row in failed_rows:
                key = self._identity(row)
                has_own_error = any(getattr(row, name, 0) for name in ERROR_FIELDS)
                if key not in rows:
                    rows[key] = row
                elif not has_own_error:  # the error is further down, as in a topic's partitions
                    self._merge(rule, rows[key], row, ordered.get(key))
                elif rule.is_forwarded:
                    inject_error(rows[key], rule.error)
                else:
                    rows[key] = row
            keys_in_order = dict.fromkeys([*ordered, *rows])
            setattr(into, field.name, [rows[key] for key in keys_in_order if key in rows])

    def _identity(self, row: Struct) -> tuple[Any, ...]:
        return topic_of(row, self._names), partition_of(row), *(getattr(row, name, None) for name in _IDS)


def _response_class(api_key: int) -> type[Message]:
    return message_class(f"{apis.APIS[api_key].name}Response")
