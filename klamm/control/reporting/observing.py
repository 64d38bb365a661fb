"""Collects the facts of all brokers for the report's observations. The rules are in `klamm/observations/`."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING

from klamm.control.errors import ControlError
from klamm.control.requests.collecting import Collector
from klamm.control.requests.listing import run_in_turns
from klamm.kproto.errors import KafkaError
from klamm.observations.extraction import BrokerLog, extract
from klamm.observations.facts import Facts, merged
from klamm.observations.own_writes import OwnWrites
from klamm.observations.rules import observe
from klamm.system import real_time

if TYPE_CHECKING:
    from klamm.control.call import ControlCall
    from klamm.control.node_context import NodeContext
    from klamm.observations.facts import Observation
    from klamm.runtime.steps import Work


async def observations(call: ControlCall, since_ms: int) -> list[Observation]:
    """Return what the requests after `since_ms` show."""
    cluster, collector, now_s = call.cluster, call.cluster.singleton(Collector), real_time.monotonic()
    since_s = (since_ms - collector.epoch_ms()) / 1000
    has_crashed = any(not node.is_ready and node.serving.node_id not in cluster.down for node in cluster.brokers)
    parts = [Facts(now_s if has_crashed else 0.0)]  # a crashed process has taken its log with it
    parts[0].writes += cluster.singleton(OwnWrites)
    for node in cluster.brokers:
        logs = [await collector.read(node, [ring]) for ring in range(3)]
        rings, has_dropped = [log.rings[0] for log in logs], [log.dropped > 0 for log in logs]
        log = BrokerLog(node.serving.node_id, rings, has_dropped, logs[-1].topic_names, collector.stopped_s)
        parts.append(await run_in_turns(cluster.clock, extract(log, since_s, now_s)))
    return await call.run_on_any_broker(_observe, merged(parts), now_s)


async def all_observations(call: ControlCall) -> list[Observation]:
    """Return what the requests since the last reset show, for the summary of a run. A broken cluster shows nothing."""
    if call.cluster.unavailable_ids or call.cluster.is_encrypted:
        return []
    with contextlib.suppress(TimeoutError, KafkaError, ControlError):
        async with asyncio.timeout(call.timeout_s):
            return await observations(call, 0)
    return []


def _observe(context: NodeContext, facts: Facts, now_s: float) -> Work[list[Observation]]:
    return context.run(observe(facts, now_s))
