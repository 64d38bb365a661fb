"""Two disruptions that random faults almost never produce: a stall at the worst time, and a power cut after a restart.

They happen one at a time in a healthy cluster under load. Only seeds from FIRST_SEED on have them, so that the lower
seeds, on which `seeds.toml` and the injected bugs depend, keep their behaviour.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable
from itertools import count, pairwise
from typing import TYPE_CHECKING, Any, Final
from unittest import mock

from klamm.client.channel import Channel, Channels
from klamm.kproto.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from klamm.metadata.image.image import TOPIC_RESOURCE
from tests.sim.checks.history import Violation
from tests.sim.faults import plans as sim_faults
from tests.sim.faults.restarts import until
from tests.sim.machines.cluster import BROKER_PORT, CONTROLLER_PORT, Machine
from tests.sim.machines.loop import SimClock

if TYPE_CHECKING:
    from klamm.log.partition.partition_log import PartitionLog
    from tests.sim.world import World

FIRST_SEED: Final = 100_000
RESPONSE_S: Final = 40
"""A broker gives up on the controller after 30 s, and responds with an error."""


class Disruptions:
    def __init__(self, world: World) -> None:
        self._world, self._cluster, self._counts = world, world.cluster, world.history.counts
        self._draw = random.Random(world.seed ^ 0x57A11)
        self._machines = list(self._cluster.machines.values())

    async def run(self, may_cut_power: bool) -> None:
        """`may_cut_power`: whether a partition with one replica may lose its power."""
        await until(self._is_healthy)
        await self._stall_with_requests()
        await until(self._is_healthy)
        if may_cut_power or self._world.replication_factor > 1:
            await self._cut_power_after_a_restart()
            await until(self._is_healthy)

    def _is_healthy(self) -> bool:
        return all(machine.is_serving for machine in self._machines) and self._world.is_whole()

    # -- stalls --

    async def stall_at_startup(self) -> None:
        """Stall a node that is starting, if possible an active controller whose broker has not registered yet."""

        def unregistered() -> list[Machine]:
            return [each for each in self._machines if each.is_broker and each.broker_epoch < 0 and _is_active(each)]

        await _wait(unregistered, self._draw.uniform(0, 4))
        self._counts["stalls at startup"] += 1
        await self._stall(self._draw.choice(unregistered() or self._machines))
        await until(lambda: all(machine.is_serving for machine in self._machines))

    async def _stall(self, machine: Machine, writes_before: int = 0) -> None:
        """Stall now or inside a write of the controller, for long enough that it loses its quorum."""
        draw = self._draw
        stall_ms = machine.config.int("controller.quorum.fetch.timeout.ms") * draw.uniform(1.5, 2)
        if _is_active(machine) and draw.random() < 0.7:
            log, writes = machine.node.metadata.log, count()
            usual = log.append

            def append(*arguments: Any) -> int:
                if next(writes) == writes_before:
                    self._counts["stalls inside a write"] += 1
                    machine.clock.stalled_until_ms = self._cluster.loop.now_ms + stall_ms
                    machine.freeze()
                return usual(*arguments)

            with mock.patch.object(log, "append", append):
                await _wait(lambda: machine.is_frozen, 1)
        machine.freeze()
        await asyncio.sleep(stall_ms / 1000)
        machine.thaw(timers_first=draw.random() < 0.5)

    async def _stall_with_requests(self) -> None:
        """Each request that meets a stall gets a response or a closed connection afterwards."""
        cluster, draw = self._cluster, self._draw
        active = [machine for machine in self._machines if _is_active(machine)]
        machine = draw.choice(active if active and draw.random() < 0.8 else self._machines)
        cluster.network.host("patient").owner = cluster.loop.harness
        shared = Channels(cluster.network.of("patient"), SimClock(cluster.loop))
        address = machine.name, BROKER_PORT if machine.is_broker else CONTROLLER_PORT
        channels = [Channel(shared, *address, client_id="patient", request_timeout_ms=600_000) for _ in range(3)]
        replies = [channel.send(_change_of_a_setting(n)) for n, channel in enumerate(channels)]
        await until(lambda: all(reply.is_resolved for reply in replies))  # so that the connections exist
        replies = [channel.send(_change_of_a_setting(10 + n)) for n, channel in enumerate(channels)]
        self._counts["stalls with requests"] += 1
        await self._stall(machine, writes_before=draw.randrange(len(channels)))
        if not await _wait(lambda: all(reply.is_resolved for reply in replies), RESPONSE_S, step_s=0.1):
            raise Violation(f"{machine.name} has not responded to a request {RESPONSE_S} s after a stall")
        for channel in channels:
            channel.close()

    # -- a power cut after a restart --

    async def _cut_power_after_a_restart(self) -> None:
        """Kill a broker, if possible inside a truncation. Cut its power after it has appended again."""
        for machine in self._machines:
            machine.disk.fsync_directory("/")  # a directory that `faults/restarts.py` has put back must stay there
        machine = self._draw.choice(self._cluster.brokers)
        if self._world.replication_factor > 1:
            machine = await self._interrupt_a_truncation()
        machine.kill()
        machine.disk.heal()
        machine.start()
        await until(lambda: machine.is_serving)
        log = machine.node.log_dirs.get("t", 0)
        end_offset = None if log is None else log.log_end_offset
        await _wait(lambda: log is None or log.log_end_offset > end_offset, 2, step_s=0.01)
        await asyncio.sleep(self._draw.uniform(0, 0.3))
        self._counts["power cuts after a restart"] += 1
        await self._world.faults.end(sim_faults.POWER, machine)
        machine.start()
        await until(lambda: machine.node is not None and machine.broker_epoch >= 0)
        for log in machine.node.log_dirs.logs.values():
            _check_segments(machine, log)

    async def _interrupt_a_truncation(self) -> Machine:
        """Let the leader of t-0 append to a new segment while it is isolated, and kill it when it removes that."""
        cluster = self._cluster

        def leader() -> Machine | None:
            images = [machine.node.metadata.image for machine in self._machines if machine.is_serving]
            topic = max(images, key=lambda image: image.offset).topics.by_name.get("t")
            return None if topic is None else cluster.machines.get(topic.partitions[0].leader)

        machine = leader() or cluster.brokers[0]
        log = machine.node.log_dirs.get("t", 0)
        others = [each.name for each in self._machines if each is not machine]
        links = {link for name in others for link in ((machine.name, name), (name, machine.name))}
        cluster.note("isolated", machine.name)
        cluster.network.cut |= links
        if log is not None:
            machine.owner.call(lambda: log.active_segment.size and log.roll())
        await _wait(lambda: leader() is not machine, 10, step_s=0.1)
        machine.disk.on_sync_after_removal = machine.kill
        cluster.network.cut -= links
        if await _wait(lambda: not machine.is_running, 4, step_s=0.1):
            self._counts["kills inside a truncation"] += 1
        machine.disk.on_sync_after_removal = None
        return machine


def _is_active(machine: Machine) -> bool:
    metadata = getattr(machine.node, "metadata", None)  # a node gets it during its startup
    return metadata is not None and metadata.is_active


def _change_of_a_setting(value: int) -> IncrementalAlterConfigsRequest:
    row = IncrementalAlterConfigsRequest.AlterConfigsResource
    change = row.AlterableConfig(name="delete.retention.ms", config_operation=0, value=str(10**9 + value))
    return IncrementalAlterConfigsRequest(
        resources=[row(resource_type=TOPIC_RESOURCE, resource_name="t", configs=[change])]
    )


def _check_segments(machine: Machine, log: PartitionLog) -> None:
    for segment, following in pairwise(log.segments):
        if segment.next_offset() > following.base_offset:
            raise Violation(f"{machine.name}: {following.path} overlaps the previous segment")


async def _wait(condition: Callable[[], object], seconds: float, step_s: float = 0.002) -> bool:
    """Wait until `condition()` is true, at most for `seconds`. Returns whether it is."""
    for _ in range(int(seconds / step_s)):
        if condition():
            break
        await asyncio.sleep(step_s)
    return bool(condition())
