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
    """A reassignment in progress.

    `replicas` is the partition's replica list during the reassignment: the target replicas in the requested order,
    followed by the replicas that are being removed. `removing` and `adding` list the replicas that are being removed
    and added.
    """

    replicas: tuple[int, ...]
    removing: tuple[int, ...]
    adding: tuple[int, ...]


class Reverted(NamedTuple):
    """A partition's replicas and ISR after its reassignment is cancelled.

    `is_unclean` is True if none of the original replicas was still in the ISR. The first replica has then been put into
    the ISR.
    """

    replicas: tuple[int, ...]
    isr: tuple[int, ...]
    is_unclean: bool


def reassign(current: Sequence[int], target: Sequence[int], adding: Sequence[int] = ()) -> Reassignment:
    """Return the reassignment that moves a partition from the replicas `current` to the replicas `target`.

    If an earlier reassignment is unfinished, `current` includes both its old and its new replicas, and `adding` has the
    new ones. They stay new only if `target` keeps them, because Kafka's controller never completes a reassignment that
    both adds and removes a replica.
    """
    removing = tuple(sorted(set(current) - set(target)))
    old = set(current) - set(adding)
    return Reassignment((*target, *removing), removing, tuple(sorted(set(target) - old)))


def completed(
    replicas: tuple[int, ...], removing: tuple[int, ...], adding: tuple[int, ...], isr: tuple[int, ...]
) -> tuple[tuple[int, ...], tuple[int, ...]] | None:
    """Return the final (replicas, ISR) if `isr` completes a reassignment, and otherwise None.

    A reassignment is complete when all added replicas are in sync. If it reduces the number of replicas, all remaining
    replicas must be in sync too.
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
