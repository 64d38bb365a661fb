"""Places new replicas in stripes across racks and brokers, like Kafka's StripedReplicaPlacer.

Each partition starts one rack later than the previous partition. Each round through a rack's brokers starts one broker
later than the previous round. This spreads leaders and replica pairs evenly. The first rack and broker are random. A
leader is never placed on a fenced broker.

If a user has chosen the replicas instead, `check_manual_assignment` validates them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import TypeVar

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.metadata.image.cluster import ClusterImage
from klamm.tuples import NamedTuple

T = TypeVar("T")
_REPLICAS_MAX = 10_000


class UsableBroker(NamedTuple):
    """A broker that can take new replicas.

    A fenced broker is used only if no unfenced one is left, and never for a partition's first replica.
    """

    broker_id: int
    rack: str | None
    fenced: bool


class _Stripe:
    """One rack's list of either fenced or unfenced brokers.

    Each round through the list starts one broker later than the previous round.
    """

    def __init__(self, brokers: list[int], randrange: Callable[[int], int]) -> None:
        self.brokers = sorted(brokers)
        self._offset = randrange(len(brokers)) if brokers else 0
        self._round = 0
        self._used = 0

    def take(self, round_number: int) -> int | None:
        """Return the next broker of this round, or None if all have been used."""
        count = len(self.brokers)
        if not count:
            return None
        if self._round != round_number:
            self._round = round_number
            self._used = 0
            self._offset = (self._offset + 1) % count
        if self._used == count:
            return None
        broker = self.brokers[(self._offset + self._used) % count]
        self._used += 1
        return broker


class _Rack:
    def __init__(self, brokers: list[UsableBroker], randrange: Callable[[int], int]) -> None:
        # Kafka draws the random numbers in this order.
        self.fenced = _Stripe([b.broker_id for b in brokers if b.fenced], randrange)
        self.unfenced = _Stripe([b.broker_id for b in brokers if not b.fenced], randrange)

    def take(self, round_number: int) -> int | None:
        broker = self.unfenced.take(round_number)
        return self.fenced.take(round_number) if broker is None else broker


def place(
    partitions: int, replication_factor: int, brokers: Iterable[UsableBroker], randrange: Callable[[int], int]
) -> Iterator[list[int]]:
    """Return the replica list of each new partition, preferred leader first.

    `randrange(n)` returns a random number in [0, n). Raises KafkaError INVALID_REPLICATION_FACTOR.
    """
    usable = list(brokers)
    if replication_factor <= 0:
        raise _invalid(f"Invalid replication factor {replication_factor}: the replication factor must be positive.")
    if all(broker.fenced for broker in usable):
        raise _invalid("All brokers are currently fenced, or have all their log directories cordoned.")
    if replication_factor > len(usable):
        raise _invalid(
            f"The target replication factor of {replication_factor} cannot be reached because only "
            f"{len(usable)} broker(s) are registered or some brokers have all their log directories cordoned."
        )
    by_rack: dict[str | None, list[UsableBroker]] = {}
    for broker in usable:
        by_rack.setdefault(broker.rack, []).append(broker)
    names = sorted(by_rack, key=lambda name: (name is not None, name or ""))
    racks = [_Rack(by_rack[name], randrange) for name in names]
    layout = _Layout(racks, sum(not broker.fenced for broker in usable), randrange)
    return (layout.next(replication_factor) for _ in range(partitions))


class _Layout:
    def __init__(self, racks: list[_Rack], unfenced: int, randrange: Callable[[int], int]) -> None:
        self._racks = racks
        self._all_racks = tuple(racks)
        self._unfenced = unfenced
        self._randrange = randrange
        self._offset = randrange(len(racks))
        self._round = 0

    def next(self, replication_factor: int) -> list[int]:
        if self._round == self._unfenced and self._unfenced > 1:
            # After as many partitions as brokers, shuffle, so that the assignments do not repeat.
            self._shuffle()
            self._round = 0
        racks, count = self._racks, len(self._racks)
        rack_index = self._offset % count
        leader = None
        for first in range(rack_index, rack_index + count):
            leader = racks[first % count].unfenced.take(self._round)
            if leader is not None:
                break
        assert leader is not None  # there is an unfenced broker, and every round returns each of them once
        replicas = [leader]
        skip = first % count
        while len(replicas) < replication_factor:
            if rack_index == skip:
                skip = -1  # the leader's rack has already provided a replica in this round
            else:
                broker = racks[rack_index].take(self._round)
                if broker is not None:
                    replicas.append(broker)
            rack_index = (rack_index + 1) % count
        self._round += 1
        self._offset = (self._offset + 1) % count
        return replicas

    def _shuffle(self) -> None:
        self._shuffle_items(self._racks)
        for rack in self._all_racks:
            self._shuffle_items(rack.fenced.brokers)
            self._shuffle_items(rack.unfenced.brokers)

    def _shuffle_items(self, items: list[T]) -> None:
        for i in range(len(items) - 1, 0, -1):
            j = self._randrange(i + 1)
            items[i], items[j] = items[j], items[i]


def _invalid(message: str) -> KafkaError:
    return KafkaError(errors.INVALID_REPLICATION_FACTOR, message)


def misassigned(message: str) -> KafkaError:
    return KafkaError(errors.INVALID_REPLICA_ASSIGNMENT, message)


def check_manual_assignment(
    cluster: ClusterImage, replicas: Sequence[int], replication_factor: int | None = None
) -> None:
    """Raise INVALID_REPLICA_ASSIGNMENT unless `replicas` are distinct, registered brokers that are not cordoned.

    If `replication_factor` is given, it is the required replica count, taken from the topic's other partitions.
    """
    if not replicas:
        raise misassigned("The manual partition assignment includes an empty replica list.")
    ordered = sorted(replicas[:_REPLICAS_MAX])  # a longer list fails one of the checks anyway
    for index, broker_id in enumerate(ordered):
        broker = cluster.brokers.get(broker_id)
        if broker is None:
            raise misassigned(
                f"The manual partition assignment includes broker {broker_id}, but no such broker is registered."
            )
        if broker.is_cordoned:
            cordoned = "all its log directories are cordoned"
            raise misassigned(f"The manual partition assignment includes broker {broker_id}, but {cordoned}.")
        if index and ordered[index - 1] == broker_id:
            raise misassigned(f"The manual partition assignment includes the broker {broker_id} more than once.")
    if replication_factor is not None and len(replicas) != replication_factor:
        raise misassigned(
            f"The manual partition assignment includes a partition with {len(replicas)} replica(s), but this is "
            f"not consistent with previous partitions, which have {replication_factor} replica(s)."
        )
