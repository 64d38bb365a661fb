"""The state of one partition: an immutable value, merged from records.

As in Kafka, every change increments the partition epoch. Every change that names a leader increments the leader epoch,
even if the leader stays the same.
"""

from __future__ import annotations

from collections.abc import Sequence

from klamm.kproto.formats.metadata_records import PartitionChangeRecord, PartitionRecord
from klamm.kproto.uuids import LOST_DIR, MIGRATING_DIR
from klamm.tuples import NamedTuple

NO_LEADER = -1
NO_LEADER_CHANGE = -2
RECOVERED = 0
RECOVERING = 1
"""Leader recovery states (KIP-704). After an unclean election, the leader is RECOVERING until it reports otherwise."""
ABANDONED_DIR = b"klamm.abandoned."
"""The directory that a broker reports for a lost replica whose records will not come back.

klamm's controller stores LOST_DIR instead. Kafka's stores it unchanged, and takes it for an offline directory.
"""


class PartitionRegistration(NamedTuple):
    """A partition's state. `replicas` lists the preferred leader first, and `directories` has the same order."""

    replicas: tuple[int, ...]
    directories: tuple[bytes, ...]
    isr: tuple[int, ...]
    removing_replicas: tuple[int, ...]
    adding_replicas: tuple[int, ...]
    leader: int
    leader_recovery_state: int
    leader_epoch: int
    partition_epoch: int
    elr: tuple[int, ...] = ()
    last_known_elr: tuple[int, ...] = ()

    @property
    def has_leader(self) -> bool:
        return self.leader >= 0

    def directory(self, broker_id: int) -> bytes:
        """Return the directory id of a broker's replica. Raises ValueError if the broker has no replica."""
        directory = self.directories[self.replicas.index(broker_id)]
        return LOST_DIR if directory == ABANDONED_DIR else directory

    def merge(self, change: PartitionChangeRecord) -> PartitionRegistration:
        """Return the partition after `change`."""
        replicas = self.replicas if change.replicas is None else tuple(change.replicas)
        if change.directories is not None:
            directories = tuple(change.directories)
        elif replicas is self.replicas:
            directories = self.directories
        else:
            known = dict(zip(self.replicas, self.directories, strict=True))
            directories = tuple(known.get(broker, MIGRATING_DIR) for broker in replicas)
        leader, leader_epoch = self.leader, self.leader_epoch
        if change.leader != NO_LEADER_CHANGE:
            leader, leader_epoch = change.leader, leader_epoch + 1
        recovery = self.leader_recovery_state if change.leader_recovery_state < 0 else change.leader_recovery_state
        return PartitionRegistration(
            replicas,
            directories,
            self.isr if change.isr is None else _shared(change.isr, replicas),
            self.removing_replicas if change.removing_replicas is None else tuple(change.removing_replicas),
            self.adding_replicas if change.adding_replicas is None else tuple(change.adding_replicas),
            leader,
            recovery,
            leader_epoch,
            self.partition_epoch + 1,
            self.elr if change.eligible_leader_replicas is None else tuple(change.eligible_leader_replicas),
            self.last_known_elr if change.last_known_elr is None else tuple(change.last_known_elr),
        )

    def to_record(self, topic_id: bytes, partition_id: int) -> PartitionRecord:
        """Return the record that creates the partition in this state. As in Kafka, empty ELR fields are omitted."""
        return PartitionRecord(
            partition_id=partition_id,
            topic_id=topic_id,
            replicas=list(self.replicas),
            isr=list(self.isr),
            removing_replicas=list(self.removing_replicas),
            adding_replicas=list(self.adding_replicas),
            leader=self.leader,
            leader_recovery_state=self.leader_recovery_state,
            leader_epoch=self.leader_epoch,
            partition_epoch=self.partition_epoch,
            directories=list(self.directories),
            eligible_leader_replicas=list(self.elr) or None,
            last_known_elr=list(self.last_known_elr) or None,
        )


def from_record(record: PartitionRecord) -> PartitionRegistration:
    """Return the partition that `record` creates. Before metadata.version 17, its directories are MIGRATING_DIR."""
    replicas = tuple(record.replicas)
    return PartitionRegistration(
        replicas,
        tuple(record.directories) or (MIGRATING_DIR,) * len(replicas),
        _shared(record.isr, replicas),
        tuple(record.removing_replicas),
        tuple(record.adding_replicas),
        record.leader,
        record.leader_recovery_state,
        record.leader_epoch,
        record.partition_epoch,
        tuple(record.eligible_leader_replicas or ()),
        tuple(record.last_known_elr or ()),
    )


def _shared(isr: Sequence[int], replicas: tuple[int, ...]) -> tuple[int, ...]:
    """Return the ISR as a tuple.

    If it equals `replicas`, as it usually does, the `replicas` tuple is reused to save memory.
    """
    members = tuple(isr)
    return replicas if members == replicas else members
