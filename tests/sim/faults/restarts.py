"""Simulates changes between restarts: different quorum voters, and directories that go missing and come back.

Startup must either preserve all data or fail. It may fail only if no broker is known to have all records.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING, Final

from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.add_raft_voter import AddRaftVoterRequest
from klamm.kproto.messages.remove_raft_voter import RemoveRaftVoterRequest
from klamm.kproto.schema import Message
from tests.sim.checks.history import History
from tests.sim.checks.nodes import NodeChecker
from tests.sim.clients.client import Client
from tests.sim.machines.cluster import CLUSTER_ID, CONTROLLER_PORT, DATA, MORE_DATA, Machine, SimCluster

if TYPE_CHECKING:
    from tests.sim.world import World

LEFT_OUT, UNMOUNTED, PARTITION, METADATA = "log.dirs", "a log directory", "a partition", "the metadata log"
AWAY: Final = "/away"


class Voters:
    """Removes and adds voters through the active controller."""

    def __init__(self, cluster: SimCluster, history: History, draw: random.Random) -> None:
        self._cluster, self._counts, self._draw = cluster, history.counts, draw
        self._client = Client(cluster, history, "operator")

    async def change_all_the_time(self) -> None:
        while True:
            await asyncio.sleep(self._draw.uniform(0.1, 1.5))
            await self._step(self._draw.randint(1, len(self._cluster.controllers)))

    async def change_and_restart(self) -> None:
        """Change the number of voters, mostly to one, and restart some or all of them."""
        count = self._draw.choice((1, 1, self._draw.randint(1, len(self._cluster.controllers))))
        voters = await self.change_to(count)
        self._counts[f"restarts with {count} voters after a change"] += 1
        restarted = self._draw.sample(voters, self._draw.randint(1, count))
        await end(restarted, is_clean=self._draw.random() < 0.5)
        before = _strays(restarted)
        for machine in restarted:
            machine.start()
        await until(lambda: all(machine.is_serving for machine in restarted))
        if strays := _strays(restarted) - before:  # clients do not notice it while another replica has the records
            self._cluster.fail(f"a restart has set aside {sorted(strays)}")

    async def change_to(self, count: int) -> list[Machine]:
        while (voters := await self._step(count)) is None:
            await asyncio.sleep(0.1)
        return voters

    async def _step(self, count: int) -> list[Machine] | None:
        """One change towards that many voters. Returns them if there are that many."""
        leader = self._cluster.machines.get(NodeChecker(self._cluster).controller_id() or 0)
        if leader is None or leader.node is None:
            return None
        ids = leader.node.metadata.log.raft.voters.ids
        voters = [machine for machine in self._cluster.controllers if machine.node_id in ids]
        if len(voters) == count:
            return voters
        is_removal = len(voters) > count
        machine = self._draw.choice([each for each in self._cluster.controllers if (each in voters) is is_removal])
        try:
            response = await self._client.ask((leader.name, CONTROLLER_PORT), _change(machine, is_removal))
        except KafkaError:
            return None
        if not response.error_code:
            self._cluster.note("removed voter" if is_removal else "added voter", machine.name)
            self._counts["voters removed" if is_removal else "voters added"] += 1
        return None


def _change(machine: Machine, is_removal: bool) -> Message:
    if is_removal:
        return RemoveRaftVoterRequest(
            cluster_id=CLUSTER_ID, voter_id=machine.node_id, voter_directory_id=machine.directory_id
        )
    listener = AddRaftVoterRequest.Listener(name="CONTROLLER", host=machine.name, port=CONTROLLER_PORT)
    return AddRaftVoterRequest(
        cluster_id=CLUSTER_ID,
        timeout_ms=1000,
        voter_id=machine.node_id,
        voter_directory_id=machine.directory_id,
        listeners=[listener],
    )


class MissingDirectories:
    """Something is missing for one start of some or all brokers."""

    def __init__(self, world: World, draw: random.Random) -> None:
        self._world, self._cluster, self._draw = world, world.cluster, draw
        kinds = [PARTITION, *((LEFT_OUT, UNMOUNTED) if world.has_two_disks else ())]
        self._kind = draw.choice([*kinds, METADATA] if len(world.layout) == 1 else kinds)
        brokers = self._cluster.brokers
        self._victims = draw.sample(brokers, draw.randint(1, len(brokers)))
        self._is_clean = draw.random() < 0.6
        self._hidden: dict[Machine, str] = {}

    async def run(self) -> None:
        cluster, victims, counts = self._cluster, self._victims, self._world.history.counts
        machines = list(cluster.machines.values())
        down = self._draw.choice((victims, machines))
        await self._end_in_sync(down)
        if any(_sizes(machine) != _sizes(victims[0]) for machine in cluster.brokers if machine in down):
            victims = []  # a replica has fallen behind, so the loss of another one may be the loss of records
        for machine in victims:
            counts[f"missing: {self._kind}"] += 1
            self._hide(machine)
            machine.may_refuse = len(victims) == len(cluster.brokers) or down is machines or len(victims) > 1
        before = set(_files(machines[0], ""))
        for machine in down:
            machine.start()
        await asyncio.sleep(self._draw.uniform(1, 6))
        counts["starts refused"] += sum(machine.has_refused for machine in victims)
        if len(machines) == 1 and machines[0].has_refused:
            changed = sorted({path for path, _ in before ^ set(_files(machines[0], ""))})
            if changed:
                cluster.fail(f"a start without {self._kind} is refused after it has changed {changed}")
        served = [machine for machine in victims if machine.is_serving]
        await end(victims, is_clean=self._draw.random() < 0.5)
        for machine in victims:
            machine.may_refuse = False
            self._put_back(machine, has_served=machine in served)
            machine.start()

    async def _end_in_sync(self, machines: list[Machine]) -> None:
        """End them while no client writes, every replica is in sync, and the checkpoints have every partition."""
        cluster, world = self._cluster, self._world
        links = {(client.name, machine.name) for client in world.clients for machine in cluster.machines.values()}
        cluster.network.cut |= links
        await until(self._is_whole)
        await asyncio.sleep(2.5)
        await until(self._is_whole)
        await end(machines, is_clean=self._is_clean)
        cluster.network.cut -= links

    def _is_whole(self) -> bool:
        return all(machine.is_serving for machine in self._cluster.machines.values()) and self._world.is_whole()

    def _hide(self, machine: Machine) -> None:
        self._cluster.note("missing", machine.name, self._kind)
        if self._kind == LEFT_OUT:
            machine.configure({"log.dirs": DATA})
            return
        paths = {UNMOUNTED: [MORE_DATA], METADATA: [f"{DATA}/__cluster_metadata-0"], PARTITION: _FIRST_PARTITION}
        self._hidden[machine] = next(filter(machine.disk.exists, paths[self._kind]))
        machine.disk.rename(self._hidden[machine], AWAY)

    def _put_back(self, machine: Machine, *, has_served: bool) -> None:
        """A broker that has served keeps what it has fetched in place of the missing directory."""
        self._cluster.note("back", machine.name, self._kind)
        if self._kind == LEFT_OUT:
            machine.configure({})
            return
        disk, path = machine.disk, self._hidden[machine]
        in_its_place = [each for each in (_FIRST_PARTITION if self._kind == PARTITION else [path]) if disk.exists(each)]
        if has_served and in_its_place:
            disk.remove_tree(AWAY)
            return
        for each in in_its_place:
            disk.remove_tree(each)
        disk.rename(AWAY, path)


_FIRST_PARTITION: Final = [f"{DATA}/t-0", f"{MORE_DATA}/t-0"]


def _files(machine: Machine, directory: str) -> Iterator[tuple[str, bytes | None]]:
    """Everything below a directory; None is the content of a directory."""
    for name in machine.disk.list_directory(directory or "/"):
        path = f"{directory}/{name}"
        if machine.disk.is_directory(path):
            yield path, None
            yield from _files(machine, path)
        else:
            yield path, machine.disk.read(path)


def _strays(machines: list[Machine]) -> set[str]:
    """Those of the topic that is never deleted."""
    paths = (f"{machine.name}:{path}" for machine in machines for path, _ in _files(machine, ""))
    return {path for path in paths if path.endswith("-stray") and "/t-" in path}


def _sizes(machine: Machine) -> dict[str, int]:
    """The bytes in the segments of each partition."""
    sizes: dict[str, int] = {}
    for path, data in _files(machine, ""):
        name = path.split("/")[-2]
        if data and path.endswith(".log") and name[-1].isdecimal() and not name.startswith("__cluster_metadata"):
            sizes[name] = sizes.get(name, 0) + len(data)
    return sizes


async def end(machines: Iterable[Machine], *, is_clean: bool) -> None:
    """Stop or kill machines together. One that does not serve yet is killed."""
    machines = list(machines)
    if is_clean:
        await asyncio.gather(*(machine.leave() for machine in machines))
        await asyncio.gather(*(machine.stop() for machine in machines))
    for machine in machines:
        machine.kill()


async def until(condition: Callable[[], bool]) -> None:
    while not condition():
        await asyncio.sleep(0.1)
