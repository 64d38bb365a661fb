"""Bugs to inject into replication. Each disables one rule, to prove that the checker detects the result."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any
from unittest import mock

from klamm.log.partition.epoch_checkpoint import LeaderEpochs
from klamm.server.replication import following
from klamm.server.replication.following import Truncation
from klamm.server.replication.isr import Follower, IsrChange, Replication
from tests.sim.models.replication import SimBroker, SimLog
from tests.sim.models.replication_controller import Controller


def _acknowledge_at_once(replication: Replication, leader_end: int, now_ms: float, is_eligible: Any) -> int:
    return leader_end


def _same_epoch(controller: Controller, leader_epoch: int) -> int:
    return leader_epoch


def _truncate_too_little(log: Any, epoch: int, end_offset: int, fetch_offset: int) -> Truncation:
    cut = _TRUNCATION(log, epoch, end_offset, fetch_offset)
    return Truncation(min(cut.offset + 1, log.log_end_offset), cut.is_complete)


_TRUNCATION = following.truncation


def _beyond(broker: SimBroker, high_watermark: int) -> int:
    return broker.log.log_end_offset


_EXPANSION, _SHRINK = Replication.expansion, Replication.shrink


def _without_who_comes_in(replication: Replication, *facts: Any) -> IsrChange | None:
    change = _EXPANSION(replication, *facts)
    if change is not None:
        replication.maximal_isr = replication.isr
    return change


def _without_who_goes_out(replication: Replication, *facts: Any) -> IsrChange | None:
    change = _SHRINK(replication, *facts)
    if change is not None:
        replication.maximal_isr = tuple(replica_id for replica_id, _ in change.isr)
    return change


def _too_early(
    replication: Replication, replica_id: int, high_watermark: int, epoch: int, is_eligible: Any
) -> IsrChange | None:
    follower = replication.followers[replica_id]
    told, follower.log_end_offset = follower.log_end_offset, max(high_watermark, replication.epoch_start_offset)
    try:
        return _EXPANSION(replication, replica_id, high_watermark, epoch, is_eligible)
    finally:
        follower.log_end_offset = told


_LEAD = Replication.lead


def _give_up_on_a_repetition(
    replication: Replication, replicas: Any, isr: Any, leader_epoch: int, partition_epoch: int, *rest: Any
) -> bool:
    done = _LEAD(replication, replicas, isr, leader_epoch, partition_epoch, *rest)
    if done:
        replication.isr = replication.maximal_isr = tuple(isr)
        replication.pending = None
    return done


def _trust_old_offsets(follower: Follower, now_ms: float, *, is_in_sync: bool) -> None:
    follower.last_caught_up_ms = now_ms if is_in_sync else float("-inf")


def _epochs_of_the_checkpoint(log: SimLog) -> LeaderEpochs:
    epochs = LeaderEpochs(log.checkpointed_epochs)
    for offset, (epoch, _) in enumerate(log.entries[log.synced :], log.synced):
        if epoch > epochs.latest_epoch:
            epochs.assign(epoch, offset)
    epochs.truncate_from_end(len(log.entries))
    return epochs


INJECTED_BUGS: dict[str, tuple[Any, str, Any]] = {
    "acknowledge before the ISR has it": (Replication, "high_watermark", _acknowledge_at_once),
    "no epoch bump": (Controller, "next_leader_epoch", _same_epoch),
    "truncate too little": (following, "truncation", _truncate_too_little),
    "commit beyond the high watermark": (SimBroker, "bounded", _beyond),
    "who comes in does not count yet": (Replication, "expansion", _without_who_comes_in),
    "who goes out does not count any more": (Replication, "shrink", _without_who_goes_out),
    "in sync before it has what is committed": (Replication, "expansion", _too_early),
    "give up a change when the metadata repeats itself": (Replication, "lead", _give_up_on_a_repetition),
    "trust what followers reported in earlier epochs": (Follower, "begin_epoch", _trust_old_offsets),
    "take the epochs of an old checkpoint after a crash": (SimLog, "recovered_epochs", _epochs_of_the_checkpoint),
}
"""Name: the owner and the name of what is replaced, and the bug."""


@contextmanager
def injected_bug(name: str) -> Iterator[None]:
    """Run with one rule replaced by a bug."""
    owner, attribute, bug = INJECTED_BUGS[name]
    with mock.patch.object(owner, attribute, bug):
        yield
