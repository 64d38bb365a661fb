"""DescribeClientQuotas: finds the client quotas of an image that match a filter (KIP-546)."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.metadata.hash_order import in_hash_order
from klamm.metadata.image.image import IP_ENTITY, QuotaEntity

if TYPE_CHECKING:
    from klamm.kproto.messages.describe_client_quotas import DescribeClientQuotasRequest, DescribeClientQuotasResponse

USER: Final = "user"
CLIENT_ID: Final = "client-id"
IP: Final = IP_ENTITY
ENTITY_TYPES: Final = (USER, CLIENT_ID, IP)

MATCH_EXACT, MATCH_DEFAULT, MATCH_ANY = 0, 1, 2
"""The `match_type` values of a filter component.

They match one specific name, the default entity, or any name including the default.
"""

Filter = Mapping[str, tuple[int, str | None]]
"""Entity type -> (match type, name)."""


def describe(
    quotas: Mapping[QuotaEntity, Mapping[str, float]], request: DescribeClientQuotasRequest
) -> DescribeClientQuotasResponse:
    """Return the matching entities with all their quotas, in Kafka's order.

    Raises KafkaError for an invalid filter.
    """
    from klamm.kproto.messages.describe_client_quotas import DescribeClientQuotasResponse

    conditions = _filter(request.components)
    row = DescribeClientQuotasResponse.EntryData
    return DescribeClientQuotasResponse(
        throttle_time_ms=0,
        error_code=errors.NONE,
        error_message="",
        entries=[
            row(
                entity=[row.EntityData(entity_type=kind, entity_name=name) for kind, name in _ordered_parts(entity)],
                values=[row.ValueData(key=key, value=value) for key, value in quotas[entity].items()],
            )
            for entity in _matching(quotas, conditions, request.strict)
        ],
    )


def _filter(components: Sequence[DescribeClientQuotasRequest.ComponentData]) -> Filter:
    conditions: dict[str, tuple[int, str | None]] = {}
    for component in components:
        kind, match_type, match = component.entity_type, component.match_type, component.match
        if not kind:
            raise _invalid("Invalid empty entity type.")
        if kind in conditions:
            raise _invalid(f"Entity type {kind} cannot appear more than once in the filter.")
        if kind not in ENTITY_TYPES:
            raise KafkaError(errors.UNSUPPORTED_VERSION, f"Unsupported entity type {kind}")
        if match_type == MATCH_EXACT and match is None:
            raise _invalid("Request specified MATCH_TYPE_EXACT, but set match string to null.")
        if match_type in (MATCH_DEFAULT, MATCH_ANY) and match is not None:
            name = "DEFAULT" if match_type == MATCH_DEFAULT else "SPECIFIED"
            raise _invalid(f"Request specified MATCH_TYPE_{name}, but also specified a match string.")
        if match_type not in (MATCH_EXACT, MATCH_DEFAULT, MATCH_ANY):
            raise _invalid(f"Unknown match type {match_type}")
        conditions[kind] = match_type, match
    if IP in conditions and (USER in conditions or CLIENT_ID in conditions):
        what = "Invalid entity filter component combination. IP filter component should not be used with"
        raise _invalid(f"{what} user or clientId filter component.")
    return conditions


def _matching(entities: Collection[QuotaEntity], conditions: Filter, is_strict: bool) -> Iterator[QuotaEntity]:
    for entity in _candidates(entities, conditions):
        has_other_types = len(entity) != len(conditions)
        if not (is_strict and has_other_types) and all(_matches(entity, kind, conditions) for kind in conditions):
            yield entity


def _candidates(entities: Collection[QuotaEntity], conditions: Filter) -> Collection[QuotaEntity]:
    """Return the entities that match the first condition, in the order of Kafka's copy of its index for them."""
    from klamm.metadata.image.quota_order import entity_order

    if not conditions:
        return entities
    with_names = [kind for kind, (match_type, _) in conditions.items() if match_type != MATCH_ANY]
    first = in_hash_order(with_names or conditions)[0]
    index = entity_order([entity for entity in entities if _matches(entity, first, conditions)])
    return entity_order(index, capacity=len(index) * 4 // 3 + 1)  # as Java 17 sizes the copy of a HashMap


def _matches(entity: QuotaEntity, kind: str, conditions: Filter) -> bool:
    names, (match_type, match) = dict(entity), conditions[kind]
    return kind in names and (match_type == MATCH_ANY or names[kind] == match)


def _ordered_parts(entity: QuotaEntity) -> list[tuple[str, str | None]]:
    names = dict(entity)
    return [(kind, names[kind]) for kind in in_hash_order(names)]


def _invalid(message: str) -> KafkaError:
    return KafkaError(errors.INVALID_REQUEST, message)
