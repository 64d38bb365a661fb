"""Notes where each log ended when a test began, so that `expect` can tell the test's records from earlier ones."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from klamm.client.offsets import LATEST, list_offsets
from klamm.client.topics import list_topics
from klamm.control.errors import ControlError
from klamm.control.scopes import Log
from klamm.control.tracking.ledger import Ledger
from klamm.kproto.errors import KafkaError
from klamm.kproto.uuids import uuid_bytes
from klamm.metadata.controller.topic_names import SCHEMAS_TOPIC

if TYPE_CHECKING:
    from collections.abc import Mapping

    from klamm.control.call import ControlCall
    from klamm.control.node_context import NodeContext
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
    logs = {
        (topic.name, row.index): Log(topic.name, uuid_bytes(topic.topic_id), row.index)
        for topic in (yield from context.run(list_topics()))
        if not topic.is_internal and topic.name != SCHEMAS_TOPIC
        for row in topic.partitions
    }
    ends = yield from context.run(list_offsets(logs, LATEST, is_partial=known is not None, is_replicated=False))
    return {log: ends[key].offset if key in ends else (known or {}).get(log, 0) for key, log in logs.items()}
