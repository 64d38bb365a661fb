"""Keeps schema ids valid across a `reset` or `restore`: a schema keeps its id, and no other schema gets that id."""

from __future__ import annotations

from typing import TYPE_CHECKING, cast

from klamm.control.errors import NotYet
from klamm.metadata.controller.topic_names import SCHEMAS_TOPIC

if TYPE_CHECKING:
    from klamm.control.call import ControlCall
    from klamm.control.node_context import NodeContext
    from klamm.registry.reserved_ids import ReservedIds
    from klamm.registry.service import RegistryService


async def reserve_schema_ids(call: ControlCall) -> None:
    """Reserve the ids of all schemas on all brokers, including brokers that start later.

    Call this while client requests are paused. If the only replica of `_schemas` is on a stopped broker, the ids are
    unknown and cannot be reserved.
    """

    async def read() -> list[ReservedIds]:
        used = [ids for ids in await call.run_on_brokers(_used_ids) if ids is not None]
        if not used and await call.run_on_any_broker(_has_primary):
            raise NotYet("the Schema Registry is loading its schemas")
        return used

    for used in await call.retry(read):
        reserved = call.cluster.singleton(type(used))
        reserved.update(used)
        await call.cluster.repeat("schema ids", _reserve, reserved)


def _registry(context: NodeContext) -> RegistryService | None:
    return cast("RegistryService | None", context.services.get("registry"))


def _used_ids(context: NodeContext) -> ReservedIds | None:
    if (registry := _registry(context)) is None:
        return None
    if registry.pending_count:
        raise NotYet(f"the Schema Registry of broker {context.broker.node_id} is serving a request")
    return registry.used_ids()


def _has_primary(context: NodeContext) -> bool:
    topic = context.broker.metadata.image.topics.by_name.get(SCHEMAS_TOPIC)
    return _registry(context) is not None and topic is not None and topic.partitions[0].leader >= 0


def _reserve(context: NodeContext, reserved: ReservedIds) -> None:
    if (registry := _registry(context)) is not None:
        registry.reserved_ids.update(reserved)
