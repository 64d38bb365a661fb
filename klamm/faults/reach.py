"""Finds the fault rules that no request can match.

For example, a rule for Fetch cannot select a group, because a Fetch request has no group id.
"""

from __future__ import annotations

from functools import cache
from typing import TYPE_CHECKING, Any, Final

from klamm.faults.items import Item, items_of
from klamm.kproto import apis
from klamm.kproto.catalog import message_class

if TYPE_CHECKING:
    from klamm.faults.rules import Ranges, Rule
    from klamm.kproto.schema import Struct

_KINDS: Final = ({"key_type": 0, "resource_type": 2}, {"key_type": 1, "resource_type": 32})
"""Sample values for `key_type` and `resource_type`, the fields that say what a name in a request refers to.

The two samples together cover all three meanings: a topic, a group and a transactional id.
"""


class _AnyTopic:
    def name(self, topic_id: bytes) -> str:
        return "name"


def never_matches(rule: Rule) -> str:
    """Return why no request can match a rule, or an empty string if one can."""
    api_keys = apis.APIS if rule.api_keys is None else rule.api_keys
    chosen = [apis.APIS[key] for key in sorted(api_keys)]
    subject = "request"
    if rule.api_keys is not None:
        subject = " or ".join(api.name for api in chosen[:5]) + " request"
    if rule.versions is not None:
        chosen = [api for api in chosen if _can_have_version(api, rule.versions)]
        if not chosen:
            return f"no {subject} has such a high version"

    any_partition = None if rule.partitions is None else 0
    keys = _keys_of(Item(rule.group, rule.transactional_id, rule.topic, any_partition))
    if not keys or any(_can_name(api, keys) for api in chosen):
        return ""
    reason = f"no {subject} names a " + " and a ".join(key for key in Item._fields if key in keys)
    if keys & {"group", "transactional_id"}:
        reason += "; use client_id to select a consumer or producer"
    return reason


def _can_have_version(api: apis.Api, versions: Ranges) -> bool:
    if api.key == apis.API_VERSIONS:
        return True  # clients send it in their own newest version
    # Begin at 0, because old clients send versions that Kafka has dropped.
    return any(version in versions for version in range(api.high + 1))


def _can_name(api: apis.Api, keys: frozenset[str]) -> bool:
    """Return whether a single item of a request can have all these fields of `Item`."""
    return any(keys <= named for named in _named_by(api.name))


def names_group(api_name: str) -> bool:
    """Return whether a request of this API can name a group."""
    return any("group" in keys for keys in _named_by(api_name))


def _keys_of(item: Item) -> frozenset[str]:
    return frozenset(key for key, value in item._asdict().items() if value is not None)


@cache
def _named_by(api_name: str) -> set[frozenset[str]]:
    """Return which combinations of rule keys, such as topic and partition, the API's items can match in any version."""
    requests = [_filled(message_class(f"{api_name}Request"), kinds) for kinds in _KINDS]
    return {_keys_of(item) for request in requests for item in items_of(request, _AnyTopic())}


def _filled(cls: type[Struct], kinds: dict[str, int]) -> Struct:
    """Build a struct in which each string is set, and each array has one element."""
    values: dict[str, Any] = {}
    for field in cls.__schema__.fields:
        value: Any = kinds.get(field.name, {"string": "name", "uuid": b"\1" * 16}.get(field.type, 0))
        if field.struct is not None:
            value = _filled(field.struct, kinds)
        values[field.name] = [value] if field.array else value
    return cls(**values)
