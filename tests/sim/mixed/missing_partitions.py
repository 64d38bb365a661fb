"""A fault in which brokers start without some partition directories, which are then put back. No record may be lost."""

import asyncio

from klamm.log.disk import checkpoint
from tests.sim.faults.restarts import AWAY, end

_START_S = 4
"""Long enough for a broker to register, and for a wrong leader to be elected."""


async def start_without_partitions(world, draw):
    """Let one broker fall behind, and start the others without the directories of the clients' partitions."""
    brokers = world.cluster.brokers
    behind = draw.sample(brokers, 1) if len(brokers) > 1 else []
    await end(behind, is_clean=draw.random() < 0.7)
    await asyncio.sleep(draw.uniform(0.5, 4))
    await end(brokers, is_clean=draw.random() < 0.7)
    victims = [machine for machine in brokers if draw.random() < (0.3 if machine in behind else 0.9)]
    hidden = {machine: _hide(world, machine) for machine in victims}
    for _ in range(2):  # only the first attempt is refused if a partition has several replicas
        for machine in brokers:
            machine.may_refuse = machine in victims
            machine.start()
        await asyncio.sleep(_START_S)
    await end(victims, is_clean=draw.random() < 0.5)
    for machine in victims:
        _put_back(machine, hidden[machine])
        machine.may_refuse = False
    for machine in draw.sample(brokers, len(brokers)):
        machine.start()
        await asyncio.sleep(draw.choice((0, 1)))


def _hide(world, machine):
    """Move the partitions away whose absence a broker can notice (see "Missing data" in the manual). Return them."""
    disk = machine.disk
    paths = [f"{home}/{name}" for home in _homes(machine) for name in disk.list_directory(home)]
    hidden = []
    for path in paths:
        home, _, name = path.rpartition("/")
        topic, _, index = name.rpartition("-")
        if topic not in world.choices.topics or world.was_recreated(topic):
            continue
        is_moving = any(f"/{name}." in other for other in paths)
        watermarks = f"{home}/{checkpoint.HIGH_WATERMARK}"
        if not is_moving and disk.exists(watermarks) and f"\n{topic} {index} ".encode() in disk.read(watermarks):
            world.cluster.note("missing", machine.name, name)
            world.storage.damaged.add(machine.node_id)  # without its cleaner offset, compaction looks like a gap
            disk.rename(path, f"{AWAY}-{name}")
            hidden.append(path)
    return hidden


def _put_back(machine, paths):
    """Restore the directories, except where the broker has refetched the partition."""
    disk = machine.disk
    for path in paths:
        name = path.rpartition("/")[2]
        if any(disk.exists(f"{home}/{name}") for home in _homes(machine)):
            disk.remove_tree(f"{AWAY}-{name}")
        else:
            machine.cluster.note("back", machine.name, name)
            disk.rename(f"{AWAY}-{name}", path)
    for directory in ("/", *_homes(machine)):
        disk.fsync_directory(directory)


def _homes(machine):
    return [home for home in machine.config.log_dirs if machine.disk.exists(home)]
