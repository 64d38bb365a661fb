"""Reassignments as pure functions of broker ids: the replicas to add and remove, completion, and cancellation.

During a reassignment the partition has both the new and the old replicas.
"""

from __future__ import annotations

from collections.abc import Sequence

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.metadata.image.partition import PartitionRegistration
from klamm.tuples import NamedTuple


class Reassignment(NamedTuple):
    """A reassignment in progress: the partition's replicas during the reassignment, the replicas being removed, and
    those being added.

    The replica list has the target replicas in the requested order, followed by the ones being removed.
    """

    replicas: tuple[int, ...]
    removing: tuple[int, ...]
    adding: tuple[int, ...]


class Reverted(NamedTuple):
    """A partition's replicas and ISR after its reassignment is cancelled.

    `is_unclean` means that no original replica was left in the ISR, so the first replica was put into it.
    """

    replicas: tuple[int, ...]
    isr: tuple[int, ...]
    is_unclean: bool


def reassign(current: Sequence[int], target: Sequence[int]) -> Reassignment:
    """Start a reassignment from `current`, which includes the replicas of an unfinished reassignment, to `target`."""
    removing = tuple(sorted(set(current) - set(target)))
    return Reassignment((*target, *removing), removing, tuple(sorted(set(target) - set(current))))


def completed(
    replicas: tuple[int, ...], removing: tuple[int, ...], adding: tuple[int, ...], isr: tuple[int, ...]
) -> tuple[tuple[int, ...], tuple[int, ...]] | None:
    """Return the final (replicas, ISR) if `isr` completes a reassignment, or else None.

    All added replicas must be in sync. If the number of replicas decreases, all remaining ones must be in sync.
    """
    if not removing and not adding:
        return None
    left = tuple(broker for broker in replicas if broker not in removing)
    in_sync = tuple(broker for broker in isr if broker not in removing)
    if removing and (not left or not in_sync):
        return None
    if not set(adding) <= set(in_sync) or (len(adding) < len(removing) and not set(left) <= set(in_sync)):
        return None
    return left, in_sync


def revert(partition: PartitionRegistration) -> Reverted:
    """Cancel the reassignment. Raises KafkaError INVALID_REPLICA_ASSIGNMENT if all replicas are new."""
    replicas = tuple(broker for broker in partition.replicas if broker not in partition.adding_replicas)
    isr = tuple(broker for broker in partition.isr if broker not in partition.adding_replicas)
    if isr:
        return Reverted(replicas, isr, is_unclean=False)
    if not replicas:
        message = "Invalid replica assignment: addingReplicas contains all replicas."
        raise KafkaError(errors.INVALID_REPLICA_ASSIGNMENT, message)
    return Reverted(replicas, replicas[:1], is_unclean=True)


def replication_factor(partition: PartitionRegistration) -> int:
    """Return the number of replicas, not counting those that are being removed."""
    return len(set(partition.replicas) - set(partition.removing_replicas))


def is_reassigning(partition: PartitionRegistration) -> bool:
    return bool(partition.removing_replicas or partition.adding_replicas)
