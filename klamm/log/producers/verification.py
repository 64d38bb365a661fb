"""Verifies that the coordinator knows a transaction before its first batch is appended (KIP-890).

Otherwise a delayed batch could open a transaction that is never ended. The code that asks the coordinator holds a
`Verification` and sets its result. A marker or a first batch removes it from the log, so that a later result has no
effect.
"""

from __future__ import annotations


class Verification:
    """One producer that is being verified. `lowest_sequence` is the lowest sequence number in its epoch so far."""

    __slots__ = ("begins_at_zero", "begun_ms", "lowest_sequence", "producer_epoch", "verified_epoch")

    def __init__(self, producer_epoch: int, sequence: int, begun_ms: int, begins_at_zero: bool = False) -> None:
        self.producer_epoch = producer_epoch
        self.lowest_sequence = sequence
        self.begun_ms = begun_ms
        self.begins_at_zero = begins_at_zero
        """Whether each transaction has a new epoch, and so begins with sequence number 0 (transaction version 2)."""
        self.verified_epoch: int | None = None
        """The epoch whose transaction has the partition, as confirmed by the coordinator."""

    def add_batch(self, producer_epoch: int, sequence: int) -> None:
        """Another batch of the producer needs the verification; requests may overtake each other."""
        if producer_epoch > self.producer_epoch:
            self.producer_epoch, self.lowest_sequence = producer_epoch, sequence
        elif producer_epoch == self.producer_epoch:
            self.lowest_sequence = min(self.lowest_sequence, sequence)
