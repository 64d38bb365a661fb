"""Cases that replay the client sessions which `klamm proxy` recorded on real Kafka (compat/features/proxy).

Each response becomes one step of the case. Values that each broker chooses for itself are replaced with the
corresponding values from the recording, so that the responses of two brokers can be compared.
"""

from __future__ import annotations

import asyncio
from pathlib import Path

from compat.features.proxy.record import SESSIONS
from compat.harness.external import ExternalTarget
from compat.kit.differential.cases import add_case
from compat.kit.differential.run import NEEDS_LIVE_KAFKA, NotServed, Run
from klamm.kproto.messages.delete_groups import DeleteGroupsRequest
from klamm.kproto.messages.delete_topics import DeleteTopicsRequest
from klamm.proxy.replay import Replay
from klamm.proxy.trace import Trace, read_trace
from klamm.runtime.clock import SystemClock
from klamm.runtime.network import TcpNetwork


def _say(run: Run, path: Path) -> None:
    run.bypass_guard("replayed sessions")
    with open(path, encoding="utf-8") as file:
        trace = read_trace(file)
    if isinstance(run.target, ExternalTarget) and run.plan.accepted:
        raise NotServed(NEEDS_LIVE_KAFKA)
    asyncio.run(asyncio.wait_for(_said(run, trace), 3 * run.plan.timeout_s))
    # The recording uses fixed names, so delete the topic and the group for the next run.
    run.quiet(DeleteTopicsRequest, 4, topic_names=["orders"], timeout_ms=30000)
    run.quiet(DeleteGroupsRequest, 2, groups_names=["shop"])


async def _said(run: Run, trace: Trace) -> None:
    host, _, port = run.target.bootstrap.rpartition(":")
    await Replay(
        trace,
        (host, int(port)),
        network=TcpNetwork(),
        clock=SystemClock(asyncio.get_running_loop()),
        on_comparison=lambda row: run.record(
            row.api, row.version, f"connection {row.connection}, correlation id {row.correlation_id}", row.response
        ),
    ).run()


def _add(path: Path) -> None:
    add_case(f"sessions.{path.stem}", lambda run: _say(run, path))


for _path in sorted(SESSIONS.glob("*.trace")):
    _add(_path)
