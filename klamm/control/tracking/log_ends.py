"""Notes where each log ended when a test began, so that `expect` can tell the test's records from earlier ones."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from klamm.client.offsets import LATEST, list_offsets
from klamm.client.topics import list_topics
from klamm.control.errors import ControlError
from klamm.control.node_context import NodeContext
from klamm.control.scopes import Log
from klamm.control.tracking.ledger import Ledger
from klamm.kproto.errors import KafkaError
from klamm.kproto.uuids import uuid_bytes
from klamm.metadata.controller.topic_names import SCHEMAS_TOPIC
from klamm.server.topic_listing import INTERNAL_TOPICS

if TYPE_CHECKING:
    from collections.abc import Mapping

    from klamm.control.call import ControlCall
    from klamm.kproto.request import TopicPartition
    from klamm.runtime.steps import Work

_NOTING_S: Final = 2.0
"""The time limit for noting the ends. A test must be able to begin while the cluster is broken."""


def starts_of(call: ControlCall) -> dict[Log, int]:
    """Return the first offsets that count for the call's test. They follow the declared records. The default is 0."""
    starts = dict(call.scope.heir.starts)
    for log, end in call.cluster.singleton(Ledger).declared_ends.items():
        starts[log] = max(end, starts.get(log, 0))
    return starts


async def current_ends(call: ControlCall) -> Mapping[Log, int]:
    """Return the ends of the logs. An unavailable log keeps its last known end."""
    ledger = call.cluster.singleton(Ledger)
    with contextlib.suppress(TimeoutError, KafkaError, ControlError):
        async with asyncio.timeout(_NOTING_S * call.cluster.slowness):
            ledger.known_ends = await call.cluster.new_call(0).run_on_any_broker(log_ends, ledger.known_ends)
    return ledger.known_ends


def log_ends(context: NodeContext, known: Mapping[Log, int] | None = None) -> Work[dict[Log, int]]:
    """Return the log end offsets of the users' topics. With `known`, this does not wait for an unavailable one."""
    if known is not None:
        context = context.retrying_for(0)
    logs = yield from _logs(context)
    led = context.broker.replicas.led(by_id=True) if isinstance(context, NodeContext) else {}
    ends: dict[Log, int] = {}
    elsewhere: dict[TopicPartition, Log] = {}
    for log in logs:
        topic, topic_id, index = log
        if (own := led.get((topic_id, index))) is not None:
            ends[log] = own.log.next_offset
        else:
            ends[log], elsewhere[topic, index] = (known or {}).get(log, 0), log
    asking = list_offsets(elsewhere, LATEST, is_partial=known is not None, is_replicated=False)
    return ends | {elsewhere[key]: end.offset for key, end in (yield from context.run(asking)).items()}


def _logs(context: NodeContext) -> Work[list[Log]]:
    """Return the logs of the users' topics, sorted. Only Apache Kafka has to be asked for them."""
    topics: list[tuple[str, bytes, int]]
    if isinstance(context, NodeContext):
        images = context.broker.metadata.image.topics.by_name.values()
        topics = [(each.name, each.topic_id, len(each.partitions)) for each in images]
    else:
        listed = yield from context.run(list_topics())
        topics = [(each.name, uuid_bytes(each.topic_id), len(each.partitions)) for each in listed]
    return [
        Log(name, topic_id, index)
        for name, topic_id, count in sorted(topics)
        if name not in INTERNAL_TOPICS and name != SCHEMAS_TOPIC
        for index in range(count)
    ]
