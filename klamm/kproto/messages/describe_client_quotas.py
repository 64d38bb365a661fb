"""DescribeClientQuotas (API 48): quotas of users, clients and addresses (KIP-546)."""

from __future__ import annotations

from klamm.kproto.schema import Message, Struct, float64, int8, int16, int32, string


class DescribeClientQuotasRequest(Message, key=48, versions="0-1", flexible="1+"):
    """A filter that selects quota entities.

    `entity_type` is "user", "client-id" or "ip". `match_type` is 0 to match the given name, 1 to match the default
    entity, and 2 to match any name. If `strict` is true, an entity only matches if all of its types are in the filter.
    For example, a strict filter on "user" excludes quotas for a combination of user and client id.
    """

    components: list[ComponentData]
    strict: bool

    class ComponentData(Struct):
        entity_type: string
        match_type: int8
        match: string | None


class DescribeClientQuotasResponse(Message, key=48, versions="0-1", flexible="1+"):
    """The matching entities, each with its quotas, such as producer_byte_rate.

    A null `entity_name` means the default entity.
    """

    throttle_time_ms: int32 = 0
    error_code: int16
    error_message: string | None
    entries: list[EntryData] | None

    class EntryData(Struct):
        entity: list[EntityData]
        values: list[ValueData]

        class EntityData(Struct):
            entity_type: string
            entity_name: string | None

        class ValueData(Struct):
            key: string
            value: float64
