"""Lists the guarantees that are checked under load. Each check has its own topic and its own set of clients."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final, NamedTuple

from compat.history.anomalies import Event
from compat.kit import matrix
from compat.kit.workload import dead_producer
from compat.kit.workload.classic_members import Death, DyingMember, Member, Survivor
from compat.kit.workload.consumer_members import ConsumerMember
from compat.kit.workload.leader_epochs import EpochObserver
from compat.kit.workload.offsets import Committer, LastOffsetCheck
from compat.kit.workload.ownership import Ownership
from compat.kit.workload.producers import IdempotentProducer, Producer
from compat.kit.workload.readers import Reader
from compat.kit.workload.transactions import LONG_TIMEOUT_S, LiveProducer, TransactionalProducer, WaitingProducer
from compat.kit.workload.worker import Scene, Worker


class Check(NamedTuple):
    """One guarantee to check under load, and a function that creates the clients that check it.

    `apis` lists the APIs that the server must support, separated by spaces. `Produce:3` means version 3 or later.
    """

    feature: matrix.Feature
    guarantee: str
    apis: str
    clients: Callable[[Scene], list[Worker]]
    needs_restart: bool = False
    needs_transaction_timeout: bool = False


def _with_readers(scene: Scene, writers: list[Worker], *, is_committed: bool = False) -> list[Worker]:
    return [
        *writers,
        Reader(scene, "reader-1", writers, is_committed=is_committed),
        Reader(scene, "reader-2", writers, is_committed=is_committed, is_old=True),
        Reader(scene, "last-reader", writers, is_committed=is_committed, is_last=True),
    ]


def _writes(scene: Scene) -> list[Worker]:
    # Kafka may lose a write with acks=1 whenever a leader fails.
    may_fail = scene.context.schedule.has_restart or len(scene.context.server.brokers) > 1
    producers: list[Worker] = [
        Producer(scene, "producer-1"),
        Producer(scene, "producer-2", is_old=True),
        Producer(scene, "producer-3", acks=-1 if may_fail else 1),
    ]
    return _with_readers(scene, producers)


def _idempotence(scene: Scene) -> list[Worker]:
    ids: dict[tuple[int, int], Event] = {}
    producers: list[Worker] = [
        IdempotentProducer(scene, "producer-1", ids),
        IdempotentProducer(scene, "producer-2", ids, is_old=True),
        IdempotentProducer(scene, "producer-3", ids, waits=True),
    ]
    return _with_readers(scene, producers)


def _transactions(scene: Scene) -> list[Worker]:
    producers = [
        TransactionalProducer(scene, "producer-1"),
        TransactionalProducer(scene, "producer-2", is_old=True),
        TransactionalProducer(scene, "producer-3", is_new=True),
    ]
    if scene.context.schedule.has_restart:
        producers += [WaitingProducer(scene, f"producer-{4 + turn}", is_commit=not turn) for turn in range(2)]
    clients = _with_readers(scene, [*producers, Producer(scene, "plain-producer")], is_committed=True)
    if scene.context.supports("OffsetFetch", 7):
        clients.append(LastOffsetCheck(scene, [each.group for each in producers], [*clients]))
    return clients


def _dead_producers(scene: Scene) -> list[Worker]:
    dead = dead_producer.DeadProducer(scene, "dying-producer")
    producers: list[Worker] = [dead]
    if scene.context.schedule.has_restart:
        dead = dead_producer.DeadProducer(scene, "producer-dying-at-restart", dies_at_restart=True)
        producers.append(dead)
    if scene.topic.partitions > 2:  # their open transactions must not block the dead producer's partitions
        producers += [
            LiveProducer(scene, "quick-producer", dead, 2, dead_producer.TIMEOUT_S),
            LiveProducer(scene, "slow-producer", dead, 2, LONG_TIMEOUT_S),
        ]
    return [*producers, Reader(scene, "last-reader", producers, is_committed=True, is_last=True)]


def _offsets(scene: Scene) -> list[Worker]:
    shared, own = f"{scene.topic.name}-shared", f"{scene.topic.name}-own"
    partitions = range(scene.topic.partitions)
    clients: list[Worker] = [Committer(scene, "consumer-1", own, partitions, is_old=True)]
    clients += [Committer(scene, f"consumer-{2 + each}", shared, [each]) for each in partitions[:3]]
    return [*clients, LastOffsetCheck(scene, [shared, own], clients)]


def _groups(scene: Scene) -> list[Worker]:
    group, ownership = f"{scene.topic.name}-group", Ownership(scene.ledger)
    members = [Member(scene, f"member-{number}", group, ownership, is_old=number == 2) for number in (1, 2, 3)]
    return [*members, LastOffsetCheck(scene, [group], members)]


def _dead_members(scene: Scene) -> list[Worker]:
    deaths = [each for each in Death if each != Death.STATIC or scene.context.supports("JoinGroup", 5)]
    dying = [DyingMember(scene, death) for death in deaths]
    return [*dying, *(Survivor(scene, each) for each in dying)]


def _consumer_groups(scene: Scene) -> list[Worker]:
    group, ownership = f"{scene.topic.name}-group", Ownership(scene.ledger)
    count = min(scene.topic.partitions, 3)
    members = [ConsumerMember(scene, f"member-{1 + number}", group, ownership) for number in range(count)]
    return [*members, LastOffsetCheck(scene, [group], members)]


_RECORDS: Final = "Metadata Produce:3 Fetch:4"
_TRANSACTIONS: Final = f"{_RECORDS} FindCoordinator:1 InitProducerId AddPartitionsToTxn EndTxn"
_OFFSETS: Final = "Metadata FindCoordinator OffsetCommit OffsetFetch"
_GROUPS: Final = f"{_OFFSETS} JoinGroup SyncGroup Heartbeat LeaveGroup"

CHECKS: Final[Mapping[str, Check]] = {
    "load.writes": Check(matrix.RECORDS, "acknowledged records stay, once and in order", _RECORDS, _writes),
    "load.idempotence": Check(
        matrix.IDEMPOTENCE, "retries store nothing twice", f"{_RECORDS} InitProducerId", _idempotence
    ),
    "load.transactions": Check(
        matrix.TRANSACTIONS, "transactions are visible wholly or not at all", _TRANSACTIONS, _transactions
    ),
    "load.dead_producers": Check(
        matrix.TRANSACTIONS, "a dead producer's transaction times out", _TRANSACTIONS, _dead_producers,
        needs_transaction_timeout=True,
    ),
    "load.offsets": Check(matrix.CLASSIC_GROUPS, "committed offsets stay", _OFFSETS, _offsets),
    "load.groups": Check(matrix.CLASSIC_GROUPS, "a partition has one owner in a classic group", _GROUPS, _groups),
    "load.dead_members": Check(matrix.CLASSIC_GROUPS, "a dead member leaves its group", _GROUPS, _dead_members),
    "load.consumer_groups": Check(
        matrix.CONSUMER_GROUPS, "a partition has one owner in a KIP-848 group",
        f"{_OFFSETS} ConsumerGroupHeartbeat OffsetCommit:9", _consumer_groups,
    ),
    "load.leader_epochs": Check(
        matrix.RECORDS, "leader epochs and hints are right after a restart", f"{_RECORDS} Metadata:7",
        lambda scene: [EpochObserver(scene, "producer")], needs_restart=True,
    ),
}  # fmt: skip
