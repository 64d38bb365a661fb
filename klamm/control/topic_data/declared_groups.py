"""Creates a cluster's declared groups, at startup and after each reset."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING

from klamm.client import configs, empty_groups, groups
from klamm.client.operation import FindLeaders
from klamm.control.errors import BAD_ARGUMENT, ControlError
from klamm.control.topic_data.topics import may_grow
from klamm.coordinators.groups import GROUP_METADATA_TOPIC
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError

if TYPE_CHECKING:
    from klamm.client.operation import Operation
    from klamm.control.call import ControlCall
    from klamm.control.node_context import NodeContext
    from klamm.control.seed import NewGroup
    from klamm.runtime.steps import Work

log = logging.getLogger(__name__)

_FACTOR = "offsets.topic.replication.factor"


async def create_groups(declared: Sequence[NewGroup], call: ControlCall, *, keeps_settings: bool) -> None:
    """Give the groups their settings, and create those that are missing. Raises ControlError or TimeoutError.

    With `keeps_settings`, a setting that a group already has is not changed.
    """
    broker_id = call.brokers[0].serving.node_id
    await call.retry(
        partial(call.run_on_any_broker, _check_brokers, broker_id, len(call.cluster.brokers), [*call.cluster.nodes])
    )
    for group in declared:
        try:
            warnings = await call.retry(partial(call.run_on_any_broker, _declare, group, keeps_settings))
        except KafkaError as error:
            reason = error.message or str(error)
            if error.code == errors.UNSUPPORTED_VERSION:
                reason = f"the cluster's feature levels or API versions do not allow it ({reason})"
            raise ControlError(BAD_ARGUMENT, f"cannot create the {group.type} group {group.name}: {reason}") from None
        for warning in warnings:
            log.warning("%s", warning)
    await call.wait_for_metadata()


# -- inside a broker --


def _check_brokers(context: NodeContext, broker_id: int, broker_count: int, own_nodes: list[int]) -> Work[None]:
    """Raise ControlError if there are too few brokers for a group coordinator, instead of waiting for a timeout."""
    if (yield from context.run(_has_offsets_topic())):
        return
    factor = int((yield from context.run(configs.value_of(configs.BROKER, str(broker_id), _FACTOR))))
    if factor > broker_count and not (yield from may_grow(context, own_nodes)):
        way_out = f"start more brokers, or set it to {broker_count}"
        raise ControlError(BAD_ARGUMENT, f"cannot create the declared groups, because {_FACTOR} is {factor}: {way_out}")


def _has_offsets_topic() -> Operation[bool]:
    topics = yield FindLeaders([GROUP_METADATA_TOPIC])
    return not isinstance(topics[GROUP_METADATA_TOPIC], KafkaError)


def _declare(context: NodeContext, group: NewGroup, keeps_settings: bool) -> Work[list[str]]:
    """Create one group. Returns a warning for each difference from the declaration that an existing group keeps."""
    warnings, missing = [], dict(group.config)
    if missing and keeps_settings:
        for row in (yield from context.run(configs.describe_configs(configs.GROUP, [group.name])))[group.name]:
            if row.config_source != configs.GROUP_SOURCE or row.name not in missing:
                continue
            if (declared := missing.pop(row.name)) != row.value:
                warnings.append(f"group {group.name} keeps {row.name}={row.value} in place of {declared}")
    if missing:
        yield from context.run(configs.alter_configs(configs.GROUP, group.name, missing.items()))
    actual = yield from context.run(empty_groups.create_if_missing(group.name, group.type))
    if not groups.can_join(group.type, actual):
        warnings.append(f"group {group.name} exists, and keeps its type {actual} in place of {group.type}")
    return warnings
