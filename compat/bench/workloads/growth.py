"""Measures how the broker's CPU time scales with 100, 1,000 and 10,000 connections, partitions or group members.

The work per item is the same at each size. Each size gets a new broker, and a small warm-up run excludes one-time
costs.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any, Final

from compat.bench.brokers import ON_DISK, Klamm
from compat.bench.first_record import until_served
from compat.bench.metrics import GROWTH_SIZES
from compat.bench.side import Side
from compat.bench.subject import Figures, Length, Subject
from compat.bench.workloads.startup import started
from klamm.client.wire_client import WireClient
from klamm.kproto.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest as Heartbeat
from klamm.kproto.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatResponse, TopicPartitions
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest

_REQUESTS: Final = 10
"""Of each connection, partition or member."""
_TOPICS: Final = 10
_LIMIT_S: Final = 100
_FIRST_SIZE: Final = 20
_ASSIGNMENT_INTERVAL_S: Final = 1.1


def _settled_cpu_s(side: Side) -> float:
    """The broker's CPU when it has become idle: closing connections and syncing new logs belong to the work."""
    before, deadline = side.cpu_s(), time.monotonic() + _LIMIT_S
    while time.monotonic() < deadline:
        time.sleep(0.1)
        if (now := side.cpu_s()) - before < 0.002:
            return now
        before = now
    raise RuntimeError(f"{side.name} does not become idle")


def _cpu_s(side: Side, work: Callable[[], object]) -> float:
    before = _settled_cpu_s(side)
    work()
    return _settled_cpu_s(side) - before


def connections(side: Side, size: int) -> float:
    options = ("-topic", side.create(6), "-partitions", 6, "-conns", size, "-total", _REQUESTS)
    return _cpu_s(side, lambda: side.load("produce", *options, seconds=_LIMIT_S))


def partitions(side: Side, size: int) -> float:
    def work() -> None:
        each = size // _TOPICS
        for number in range(_TOPICS):
            topic = ("-topic", f"bench-{size}-{number}", "-partitions", each)
            side.load("produce", "-create", *topic, "-in-flight", 5, "-total", each * _REQUESTS, seconds=_LIMIT_S)
            side.load("fetch", *topic, "-total", 1, seconds=_LIMIT_S)

    return _cpu_s(side, work)


def classic(side: Side, size: int) -> float:
    return _cpu_s(side, lambda: side.load("rebalance", "-conns", size, "-total", 5, seconds=_LIMIT_S))


def consumer(side: Side, size: int) -> float:
    """The members take turns on one connection, and wait without requests until the next assignment is due."""
    group = f"bench-{size}"
    topics = [f"{group}-{number}" for number in range(_TOPICS)]
    for topic in topics:
        side.load("create", "-topic", topic, "-partitions", size // _TOPICS, seconds=1)
    members = [
        Heartbeat(group_id=group, member_id=f"member-{number}", member_epoch=0, rebalance_timeout_ms=300_000,
                  subscribed_topic_names=topics, topic_partitions=[])
        for number in range(size)
    ]  # fmt: skip
    owned: dict[str, int] = {}

    def work() -> None:
        _heartbeats(client, members, owned)
        time.sleep(_ASSIGNMENT_INTERVAL_S)
        for _ in range(_REQUESTS):
            _heartbeats(client, members, owned)
        if set(owned.values()) != {1}:
            raise RuntimeError(f"{side.name}: members have {set(owned.values())} partitions")
        for member in members:
            member.member_epoch = -1
        _heartbeats(client, members, owned)

    with WireClient(side.bootstrap) as client:
        until_served(client, FindCoordinatorRequest(key=group), 3)
        until_served(client, members[0], 1)  # the coordinator has loaded its log
        return _cpu_s(side, work)


def _heartbeats(client: WireClient, members: list[Any], owned: dict[str, int]) -> None:
    """One of each member, 10 at a time. As in the libraries, the next one only has what has changed."""
    for at in range(0, len(members), 10):
        for member, sent in [(member, client.send(member, 1)) for member in members[at : at + 10]]:
            response = client.receive(ConsumerGroupHeartbeatResponse, 1, sent)
            if response.error_code:
                raise RuntimeError(f"{member.member_id}: {response}")
            member.member_epoch, member.rebalance_timeout_ms = response.member_epoch, -1
            member.subscribed_topic_names = member.topic_partitions = None
            if response.assignment is not None:
                rows = response.assignment.topic_partitions
                member.topic_partitions = [TopicPartitions(topic_id=r.topic_id, partitions=r.partitions) for r in rows]
                owned[member.member_id] = sum(len(row.partitions) for row in rows)


class Growth(Subject):
    has_own_brokers = True
    rounds_min = 8

    def __init__(self, cpu_s: Callable[[Side, int], float], sides: tuple[str, ...] = ON_DISK) -> None:
        self._cpu_s, self.sides = cpu_s, sides
        self.name = f"growth-{cpu_s.__name__}"

    def measure(self, side: Side, length: Length) -> Figures:
        figures = {}
        number = side.state[self.name] = side.state.get(self.name, -1) + 1
        # The largest size takes many seconds, so it is only in three rounds.
        for size in GROWTH_SIZES if number in (0, 3, 6) else GROWTH_SIZES[:-1]:
            target = side.make()
            assert isinstance(target, Klamm)
            target.overrides["message.max.bytes"] = "16000000"  # a classic group is stored in one record
            with started(target):
                own = side.beside(target)
                self._cpu_s(own, _FIRST_SIZE)
                figures[f"growth_{self._cpu_s.__name__}_{size}_ms"] = self._cpu_s(own, size) * 1e3
        return figures


KINDS: Final = (connections, partitions, classic, consumer)
