"""Computes a partition's change: replicas, ISR, leader and eligible leader replicas (ELR, KIP-966).

Like Kafka's PartitionChangeBuilder, this is a pure function of the partition, the target state and the live brokers.
The steps run in Kafka's order, because the result depends on it: complete a reassignment, determine the ELR, elect a
leader, and then record the differences.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from enum import Enum

from klamm.kproto.formats.metadata_records import PartitionChangeRecord
from klamm.kproto.uuids import LOST_DIR, UNASSIGNED_DIR
from klamm.metadata.controller.reassignment import completed
from klamm.metadata.image.partition import NO_LEADER, NO_LEADER_CHANGE, RECOVERING, PartitionRegistration
from klamm.tuples import NamedTuple


class Election(Enum):
    """The replicas that an election may choose."""

    ONLINE = 1
    """Keep the current leader if it is alive.

    Otherwise elect the first live replica in the ISR, or in the ELR if the ISR is empty.
    """
    PREFERRED = 2
    """Like ONLINE, but the preferred replica (the first one) has priority over the current leader."""
    UNCLEAN = 3
    """Like ONLINE, but if that finds no leader, elect any live replica, even one that may lack records."""


def _unassigned(broker_id: int) -> bytes:
    return UNASSIGNED_DIR


class ElectionRules(NamedTuple):
    """The inputs of a leader election.

    `is_alive(broker_id)` says whether a broker can lead this partition now. `min_insync_replicas` is at most the
    replication factor. `default_directory(broker_id)` gives the directory of a new replica, as far as the controller
    knows it.
    """

    is_alive: Callable[[int], bool]
    elr_enabled: bool
    min_insync_replicas: int
    election: Election = Election.ONLINE
    default_directory: Callable[[int], bytes] = _unassigned


class PartitionTarget(NamedTuple):
    """The requested state of a partition. A field that is None stays unchanged.

    `unclean_shutdown` is a broker that may have lost records, and is therefore also removed from the ELR. `directories`
    maps broker ids to the new directories of their replicas.
    """

    isr: Sequence[int] | None = None
    replicas: Sequence[int] | None = None
    removing: Sequence[int] | None = None
    adding: Sequence[int] | None = None
    leader_recovery_state: int | None = None
    unclean_shutdown: int | None = None
    directories: Mapping[int, bytes] = {}


class _Elected(NamedTuple):
    leader: int
    is_unclean: bool = False


def change_partition(
    partition: PartitionRegistration, topic_id: bytes, partition_id: int, rules: ElectionRules, target: PartitionTarget
) -> PartitionChangeRecord | None:
    """Return the record that changes the partition to the state `target` and elects a leader, or None if nothing
    changes.

    If the ISR in `target` completes a reassignment, the same record also ends the reassignment.
    """
    record = PartitionChangeRecord(partition_id=partition_id, topic_id=topic_id)
    isr = tuple(partition.isr if target.isr is None else target.isr)
    replicas = tuple(partition.replicas if target.replicas is None else target.replicas)
    removing = tuple(partition.removing_replicas if target.removing is None else target.removing)
    adding = tuple(partition.adding_replicas if target.adding is None else target.adding)
    done = completed(replicas, removing, adding, isr)
    if done is not None:
        final_replicas, final_isr = done
        if not _are_all_lost(partition, target, final_isr):
            replicas, isr = final_replicas, final_isr
            removing = adding = ()
    elr = _target_elr(partition, isr, rules, target.unclean_shutdown)
    elected = _elect(partition, replicas, isr, elr, rules)
    if elected.leader != partition.leader:
        if elected.leader in elr:
            isr = (elected.leader,)
            elr = tuple(broker for broker in elr if broker != elected.leader)
        record.leader = elected.leader
        if elected.is_unclean:
            record.isr = [elected.leader]
            if partition.leader_recovery_state != RECOVERING:
                record.leader_recovery_state = RECOVERING
    elif replicas != partition.replicas and not set(partition.replicas) <= set(replicas):
        # A new leader epoch keeps removed replicas from fetching as followers.
        record.leader = partition.leader
    if record.isr is not None or not rules.elr_enabled:
        elr = ()
    if elr != partition.elr:
        record.eligible_leader_replicas = list(elr)
    # Without ELR the last ISR is kept: one of its members has to return.
    if record.isr is None and (isr or rules.elr_enabled) and isr != partition.isr:
        record.isr = list(isr)
    if rules.elr_enabled:
        _keep_last_known_leader(partition, record)
    _reassign(partition, record, replicas, removing, adding)
    if replicas != partition.replicas or target.directories:
        _place(partition, record, replicas, rules.default_directory, target.directories)
    if target.leader_recovery_state not in (None, partition.leader_recovery_state):
        record.leader_recovery_state = target.leader_recovery_state
    return None if _is_empty(record) else record


def _are_all_lost(partition: PartitionRegistration, target: PartitionTarget, isr: tuple[int, ...]) -> bool:
    """Return whether none of these replicas can lead yet: a refetched one reports its directory once it is in sync."""
    directories = {broker: partition.directory(broker) for broker in partition.replicas}
    directories.update(target.directories)
    return all(directories[broker] == LOST_DIR for broker in isr)


def _target_elr(
    partition: PartitionRegistration, isr: tuple[int, ...], rules: ElectionRules, unclean_shutdown: int | None
) -> tuple[int, ...]:
    if not rules.elr_enabled:
        return partition.elr
    if len(isr) >= rules.min_insync_replicas:
        return ()
    candidates = (*partition.elr, *(broker for broker in partition.isr if broker not in partition.elr))
    return tuple(sorted(broker for broker in candidates if broker not in isr and broker != unclean_shutdown))


def _elect(
    partition: PartitionRegistration,
    replicas: tuple[int, ...],
    isr: tuple[int, ...],
    elr: tuple[int, ...],
    rules: ElectionRules,
) -> _Elected:
    eligible = isr or elr
    present = (partition.leader,)
    order = (replicas[0], *present, *replicas[1:]) if rules.election is Election.PREFERRED else (*present, *replicas)
    for broker in order:
        if broker in eligible and rules.is_alive(broker):
            return _Elected(broker)
    if rules.elr_enabled and not eligible and len(partition.last_known_elr) == 1:
        last = partition.last_known_elr[0]
        if rules.is_alive(last):
            return _Elected(last, is_unclean=True)
    if rules.election is Election.UNCLEAN:
        for broker in replicas:
            if rules.is_alive(broker):
                return _Elected(broker, is_unclean=True)
    return _Elected(NO_LEADER)


def _keep_last_known_leader(partition: PartitionRegistration, record: PartitionChangeRecord) -> None:
    """Store the last known leader when the partition becomes leaderless, and clear it when a leader is elected.

    It is stored so that it can be elected again even if there are no eligible leader replicas (ELR).
    """
    if record.leader == NO_LEADER and not partition.last_known_elr:
        record.last_known_elr = [partition.leader]
    elif record.leader >= 0 and partition.last_known_elr:
        record.last_known_elr = []


def _reassign(
    partition: PartitionRegistration,
    record: PartitionChangeRecord,
    replicas: tuple[int, ...],
    removing: tuple[int, ...],
    adding: tuple[int, ...],
) -> None:
    if replicas != partition.replicas:
        record.replicas = list(replicas)
    if removing != partition.removing_replicas:
        record.removing_replicas = list(removing)
    if adding != partition.adding_replicas:
        record.adding_replicas = list(adding)


def _place(
    partition: PartitionRegistration,
    record: PartitionChangeRecord,
    replicas: tuple[int, ...],
    default_directory: Callable[[int], bytes],
    moved: Mapping[int, bytes],
) -> None:
    known = {**dict(zip(partition.replicas, partition.directories, strict=True)), **moved}
    directories = tuple(known[broker] if broker in known else default_directory(broker) for broker in replicas)
    if directories != partition.directories:
        record.directories = list(directories)


def _is_empty(record: PartitionChangeRecord) -> bool:
    return (
        record.isr is None
        and record.leader == NO_LEADER_CHANGE
        and record.replicas is None
        and record.removing_replicas is None
        and record.adding_replicas is None
        and record.eligible_leader_replicas is None
        and record.last_known_elr is None
        and record.leader_recovery_state < 0
        and record.directories is None
    )
