"""Lists and changes the quotas of users, client ids and IP addresses."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final

from klamm.client.operation import ANY_BROKER, Operation, Send, check
from klamm.kproto.messages.alter_client_quotas import AlterClientQuotasRequest
from klamm.kproto.messages.describe_client_quotas import DescribeClientQuotasRequest

USER, CLIENT_ID, IP = "user", "client-id", "ip"
ENTITY_TYPES: Final = (USER, CLIENT_ID, IP)
CLIENT_QUOTAS: Final = ("producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate")
IP_QUOTAS: Final = ("connection_creation_rate",)
_MATCH_NAME, _MATCH_DEFAULT, _MATCH_ANY = 0, 1, 2

Entity = Mapping[str, str | None]
"""A quota entity, as a mapping from entity type to name. The name None stands for the default entity of that type.

One entity can have both a user and a client id.
"""


def list_quotas(
    entity: Entity, any_of: Collection[str] = (), *, is_strict: bool = False
) -> Operation[list[tuple[Entity, dict[str, float]]]]:
    """Return the matching entities and their quotas, sorted.

    An entity matches if it has all components of `entity`. For each entity type in `any_of`, it must also have a
    component of that type, with any name. If `is_strict` is set, it must have no other components.
    """
    component = DescribeClientQuotasRequest.ComponentData
    rows = [
        component(entity_type=kind, match_type=_MATCH_DEFAULT if name is None else _MATCH_NAME, match=name)
        for kind, name in entity.items()
    ]
    rows += [component(entity_type=kind, match_type=_MATCH_ANY, match=None) for kind in any_of]
    response = yield Send(ANY_BROKER, DescribeClientQuotasRequest(components=rows, strict=is_strict))
    check(response)
    quotas: list[tuple[Entity, dict[str, float]]] = [
        ({part.entity_type: part.entity_name for part in entry.entity}, {one.key: one.value for one in entry.values})
        for entry in response.entries or ()
    ]
    return sorted(quotas, key=lambda row: [(kind not in row[0], row[0].get(kind) or "") for kind in ENTITY_TYPES])


def alter_quotas(entity: Entity, changes: Mapping[str, float | None]) -> Operation[None]:
    """Change some quotas of one entity. The value None removes a quota."""
    entry = AlterClientQuotasRequest.EntryData
    row = entry(
        entity=[entry.EntityData(entity_type=kind, entity_name=name) for kind, name in entity.items()],
        ops=[entry.OpData(key=key, value=value or 0.0, remove=value is None) for key, value in changes.items()],
    )
    check(*(yield Send(ANY_BROKER, AlterClientQuotasRequest(entries=[row], validate_only=False))).entries)
