"""Keeps client quotas in the order of Kafka's hash tables, in which DescribeClientQuotas lists them.

The protocol promises no order, but tests that compare a whole response rely on Kafka's. Kafka builds a new table for
each change, so the order depends on the history. For example, `request_percentage` precedes `producer_byte_rate` if one
request has set both, and follows it if it was set later. A restart replays the history in fewer steps, so the order can
change then.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from functools import lru_cache
from typing import Final, TypeVar

from klamm.metadata.hash_order import DEFAULT_CAPACITY, in_bucket_order, in_hash_order, string_hash

Parts = tuple[tuple[str, str | None], ...]
"""The (entity type, name) pairs of a quota entity."""
Entity = TypeVar("Entity", bound=Parts)

_ENTITIES_MAX: Final = 200
_NAME_LENGTH_MAX: Final = 200
"""More entities, or longer names, would take too long to hash. They keep the order in which they were added."""


def changed_quotas(
    before: Mapping[Entity, Mapping[str, float]], changed: Mapping[Entity, Mapping[str, float]]
) -> dict[Entity, Mapping[str, float]]:
    """Return the quotas of all entities after a change.

    `changed` has the complete quotas of each changed entity. An entity without any is removed.
    """
    # Kafka collects the changes with `computeIfAbsent`, which puts a new key first in its bucket.
    newest_first = list(reversed(list(changed)))
    after = dict(before)
    for entity in changed if _is_too_large(changed) else entity_order(newest_first):
        if changed[entity]:
            after[entity] = _ordered_quotas(before.get(entity, {}), changed[entity])
        else:
            after.pop(entity, None)
    if _is_too_large(after):
        return after
    return {entity: after[entity] for entity in entity_order(after, len(before))}


def _ordered_quotas(before: Mapping[str, float], after: Mapping[str, float]) -> dict[str, float]:
    kept = [key for key in before if key in after]
    return {key: after[key] for key in in_hash_order([*kept, *in_hash_order(after)], len(before))}


def entity_order(entities: Collection[Entity], capacity: int = DEFAULT_CAPACITY) -> list[Entity]:
    """Order entities like a Java HashMap whose initial capacity is `capacity`."""
    return list(entities) if _is_too_large(entities) else in_bucket_order(entities, _entity_hash, capacity)


def _is_too_large(entities: Collection[Parts]) -> bool:
    name_lengths = (len(name or "") for entity in entities for _, name in entity)
    return len(entities) > _ENTITIES_MAX or max(name_lengths, default=0) > _NAME_LENGTH_MAX


@lru_cache(maxsize=2 * _ENTITIES_MAX)  # each change orders all entities again
def _entity_hash(entity: Parts) -> int:
    """Return Kafka's `ClientQuotaEntity.hashCode`, unsigned."""
    return (31 + sum(string_hash(kind) ^ string_hash(name or "") for kind, name in entity)) & 0xFFFFFFFF
