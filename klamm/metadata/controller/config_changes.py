"""The operations of IncrementalAlterConfigs on a single config key, and the values that result.

The controller uses this module for all resources. A broker also uses it to validate changes to its own settings before
forwarding them. `ConfigRules` is the interface through which the controller learns about the known config keys. The
server implements that interface.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Protocol

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.tuples import NamedTuple

CHANGES_MAX = 1024
"""The maximum number of config changes for one resource in a request.

It is many times the number of existing config keys.
"""
SET, DELETE, APPEND, SUBTRACT = range(4)
"""Operations of IncrementalAlterConfigs (`config_operation`)."""
OPERATION_NAMES = {APPEND: "APPEND", SUBTRACT: "SUBTRACT"}


class EffectiveConfig(NamedTuple):
    """A topic config in a CreateTopics response.

    `source` is the config source code of DescribeConfigs, for example 1 for a topic override or 5 for the default.
    """

    name: str
    value: str | None
    is_read_only: bool
    source: int
    is_sensitive: bool


class ConfigRules(Protocol):
    """The config keys that the server defines."""

    def validate(self, resource_type: int, name: str, configs: Mapping[str, str], existing: Mapping[str, str]) -> None:
        """Check all configs that the resource would have. Raises KafkaError (INVALID_CONFIG, INVALID_REQUEST)."""
        ...

    def is_list(self, resource_type: int, key: str) -> bool:
        """Return whether the key is a list, and so supports APPEND and SUBTRACT."""
        ...

    def default(self, resource_type: int, key: str) -> str | None:
        """Return Kafka's built-in default for the key."""
        ...

    def effective_topic_configs(
        self, configs: Mapping[str, str], node: Mapping[str, str], cluster: Mapping[str, str]
    ) -> Sequence[EffectiveConfig]:
        """Return all effective configs of a topic with the overrides `configs`, sorted by name.

        `node` and `cluster` are the dynamic broker configs of this node and of the whole cluster.
        """
        ...


class Alteration(NamedTuple):
    """One change to one key. `value` is None for DELETE."""

    key: str
    operation: int
    value: str | None


class ApiError(NamedTuple):
    """An error of one item of a request."""

    code: int
    message: str | None


def parse_node_id(name: str) -> int | None:
    """Parse a broker resource's name as an int32, or return None."""
    match = re.fullmatch(r"([+-]?)0*([0-9]{1,10})", name)
    return node_id if match and -(1 << 31) <= (node_id := int(match[1] + match[2])) < 1 << 31 else None


def malformed(changes: Sequence[Alteration]) -> ApiError | None:
    """Return the error for too many changes, duplicate keys, null values or unknown operations, or None."""
    if len(changes) > CHANGES_MAX:
        return ApiError(errors.INVALID_REQUEST, f"More than {CHANGES_MAX} config keys for one resource")
    if len({change.key for change in changes}) != len(changes):
        return ApiError(errors.INVALID_REQUEST, "Error due to duplicate config keys")
    nulls = [change.key for change in changes if change.value is None and change.operation != DELETE]
    if nulls:
        return ApiError(errors.INVALID_REQUEST, f"Null value not supported for : {', '.join(nulls)}")
    for change in changes:
        # In Kafka this is an internal error, and the controller resigns. The client needs a response instead.
        if change.operation not in (SET, DELETE, APPEND, SUBTRACT):
            return ApiError(errors.INVALID_REQUEST, f"Unknown operation {change.operation} for {change.key}")
    return None


def value_after(rules: ConfigRules, resource_type: int, current: Mapping[str, str], change: Alteration) -> str | None:
    """Return a key's value after a change, or None if it is deleted.

    Raises KafkaError (INVALID_CONFIG) for APPEND or SUBTRACT on a key that is not a list.
    """
    key, operation, value = change
    if operation not in (APPEND, SUBTRACT):
        return None if operation == DELETE else value
    if not rules.is_list(resource_type, key):
        name = OPERATION_NAMES[operation]
        raise KafkaError(errors.INVALID_CONFIG, f"Can't {name} to key {key} because its type is not LIST.")
    before = current.get(key, rules.default(resource_type, key))
    return edited_list(before or "", operation, value or "")


def edited_list(before: str, operation: int, value: str) -> str:
    """Apply APPEND or SUBTRACT of `value` to the comma-separated list `before`. APPEND skips duplicates."""
    entries = [entry for entry in before.split(",") if entry]
    # Split as Java does: trailing empty strings are dropped, unless there is nothing else.
    changed = value.rstrip(",").split(",") if value.strip(",") or not value else []
    if operation == APPEND:
        known = set(entries)
        return ",".join([*entries, *(entry for entry in dict.fromkeys(changed) if entry not in known)])
    left = Counter(changed)  # each removes the first equal entry
    kept = []
    for entry in entries:
        if left[entry] > 0:
            left[entry] -= 1
        else:
            kept.append(entry)
    return ",".join(kept)
