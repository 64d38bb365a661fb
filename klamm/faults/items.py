"""Extracts the items of a request: its partitions, topics, groups and transactional ids.

Fields are recognized by their names in Kafka's schemas, so this works for all APIs and versions.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from copy import copy
from functools import cache
from typing import TYPE_CHECKING, Any, Final, TypeVar

from klamm.kproto.message_summary import topics_text
from klamm.kproto.schema import ZERO_UUID, Struct
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.kproto.fields import Schema
    from klamm.kproto.message_summary import TopicLookup

S = TypeVar("S", bound=Struct)
E = TypeVar("E")

_ARRAYS: Final = {
    **dict.fromkeys(("topics", "topic_data", "topic_names", "topic_partitions", "v3_and_below_topics"), "topic"),
    **dict.fromkeys(("partitions", "partition_data", "partition_indexes"), "partition"),
    **dict.fromkeys(("groups", "groups_names", "group_ids"), "group"),
    **dict.fromkeys(("transactions", "transactional_ids"), "transactional_id"),
    "coordinator_keys": "key",
    "resources": "resource",
    **dict.fromkeys(("markers", "dirs", "directories"), ""),
}
"""Maps the name of a request's array field to the kind of item in the array, such as "topic" or "partition"."""
_KEY_TYPES: Final = {0: "group", 1: "transactional_id"}
_RESOURCE_TYPES: Final = {2: "topic", 32: "group"}


class Item(NamedTuple):
    """An innermost element of a request, such as a partition, together with its topic, group and transactional id."""

    group: str | None = None
    transactional_id: str | None = None
    topic: str | None = None
    partition: int | None = None


def items_of(request: Struct, names: TopicLookup) -> list[Item]:
    """Return the request's items. There is at least one, because a request without arrays counts as a single item."""
    items: list[Item] = []

    def collect(item: Item) -> bool:
        items.append(item)
        return False

    part_of(request, names, collect)
    return items


def part_of(request: S, names: TopicLookup, is_kept: Callable[[Item], bool]) -> S | None:
    """Return a copy of the request with only the items that `is_kept` accepts, or None if it accepts no item."""
    key_kind = _KEY_TYPES.get(getattr(request, "key_type", -1), "")

    def part(element: E, kind: str, outer: Item) -> E | None:
        if kind == "key":
            kind = key_kind
        item = _item(element, kind, outer, names)
        arrays = item_arrays(element)
        if not arrays:
            return element if is_kept(item) else None
        kept = copy(element)
        for name in arrays:
            parts = (part(each, _ARRAYS[name], item) for each in getattr(element, name))
            setattr(kept, name, [each for each in parts if each is not None])
        has_items = any(getattr(kept, name) for name in arrays)
        return kept if has_items else None

    outermost = Item()
    if key := getattr(request, "key", ""):  # an old FindCoordinator request has one key instead of an array
        outermost = _item(key, key_kind, outermost, names)
    return part(request, "", outermost)


def item_arrays(element: object) -> list[str]:
    """Return the names of the non-empty arrays in `element` that hold items, such as topics or partitions."""
    if not isinstance(element, Struct):
        return []
    return [name for name in _arrays_of(element.__schema__) if getattr(element, name)]


@cache
def _arrays_of(schema: Schema) -> tuple[str, ...]:
    return tuple(field.name for field in schema.fields if field.array and field.name in _ARRAYS)


def _item(element: Any, kind: str, outer: Item, names: TopicLookup) -> Item:
    """Return a copy of the item `outer` that also has the topic, partition or other name in an array element."""
    own: dict[str, Any] = {kind: element}
    if kind == "resource":
        own = {_RESOURCE_TYPES.get(element.resource_type, ""): element.resource_name}
    elif kind == "topic" and isinstance(element, Struct):
        own = {kind: topic_of(element, names)}
    elif kind == "partition" and isinstance(element, Struct):
        own = {kind: partition_of(element)}
    elif isinstance(element, Struct):
        own = {
            "group": _first(element, "group_id"),
            "transactional_id": _first(element, "transactional_id", "v3_and_below_transactional_id"),
        }
    return outer._replace(**{name: value for name, value in own.items() if name and value is not None})


def topic_of(element: Struct, names: TopicLookup) -> str | None:
    topic_id = getattr(element, "topic_id", ZERO_UUID)
    return _first(element, "name", "topic", "topic_name") or (None if topic_id == ZERO_UUID else names.name(topic_id))


def partition_of(element: Struct) -> int | None:
    values = (getattr(element, name, None) for name in ("partition_index", "partition", "index", "partition_id"))
    return next((value for value in values if value is not None), None)


def _first(element: Struct, *fields: str) -> str | None:
    return next((value for name in fields if (value := getattr(element, name, None))), None)


def items_text(items: Iterable[Item]) -> str:
    """Format items for a message, such as `group shop, orders[0-2]`."""
    words: dict[str, None] = {}
    topics: dict[str, list[int]] = {}
    for item in items:
        if item.group is not None:
            words[f"group {item.group}"] = None
        if item.transactional_id is not None:
            words[f"transactional id {item.transactional_id}"] = None
        if item.topic is not None:
            topics.setdefault(item.topic, []).extend(() if item.partition is None else [item.partition])
    return ", ".join(filter(None, [*list(words)[:6], topics_text(topics)]))
