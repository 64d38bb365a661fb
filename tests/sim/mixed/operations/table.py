"""The table of operations, and the targets that they share."""

from collections.abc import Callable
from importlib import import_module
from pathlib import Path
from typing import NamedTuple

from klamm.server.topic_listing import INTERNAL_TOPICS
from tests.sim.mixed.model.partition import Partition


class Operation(NamedTuple):
    run: Callable
    names: tuple[str, ...]
    targets: Callable
    is_read: bool
    weight: float
    is_alone: bool

    @property
    def family(self):
        """The name of the operation's module."""
        return self.run.__module__.rpartition(".")[2]


_OPERATIONS = []


def once(world):
    return [None]


def operation(*names, on=once, is_read=False, weight=1, is_alone=False):
    """Declare `async def run(worker, target)` as an operation.

    Args:
        names: The APIs that it sends and the controls that it calls.
        on: Returns the possible targets in a world, such as its partitions.
        is_read: Whether it only checks. After the faults, each read runs on each of its targets.
        weight: How often it runs, relative to the others.
        is_alone: Whether other operations must wait for it.
    """

    def declare(run):
        _OPERATIONS.append(Operation(run, names, on, is_read, weight, is_alone))
        return run

    return declare


def all_operations():
    for path in Path(__file__).parent.glob("*.py"):
        import_module(f"{__package__}.{path.stem}")
    return sorted(_OPERATIONS, key=lambda each: (each.family, each.run.__name__))


def topic_names(world):
    return world.choices.topics


def all_partitions(world):
    topics = world.image.topics.by_name
    return [
        Partition(name, index, topics[name].topic_id) for name in sorted(topics) for index in topics[name].partitions
    ]


def partitions(world):
    """Return the partitions of the clients' topics."""
    return [each for each in all_partitions(world) if each.topic not in INTERNAL_TOPICS]


def brokers(world):
    return [machine.node_id for machine in world.cluster.brokers]
