"""Checks that no two members of a group own a partition at the same time."""

from __future__ import annotations

import threading
import time
from collections.abc import Collection
from typing import NamedTuple

from compat.history.anomalies import Event, Kind
from compat.history.ledger import Ledger


class _Proof(NamedTuple):
    """A successful request, which proves that a member owned a partition sometime from `sent_s` to `received_s`."""

    member: str
    sent_s: float
    received_s: float
    event: Event


class Ownership:
    """Detects two members of one group that own a partition at the same time.

    Some requests, such as a commit, prove ownership when they succeed. Suppose that member A makes two of them without
    releasing the partition in between. If member B sends one and gets its response between A's two, both owned the
    partition at once. Network delays cannot produce that order.
    """

    def __init__(self, ledger: Ledger) -> None:
        self._ledger, self._lock = ledger, threading.Lock()
        self._proofs: dict[int, list[_Proof]] = {}
        self._first: dict[tuple[str, int], _Proof] = {}
        """For each (member, partition), the first request that proved ownership since the partition was assigned."""

    def confirm(self, member: str, partitions: Collection[int], sent_s: float, request: str) -> None:
        """Record that a request just proved `member` to own `partitions`. Report any overlap with another owner."""
        with self._lock:
            received_s = time.monotonic()
            for partition in partitions:
                event = Event(received_s, f"{request} of {member} succeeded, so it owns partition {partition}")
                proof = _Proof(member, sent_s, received_s, event)
                first, proofs = (
                    self._first.setdefault((member, partition), proof),
                    self._proofs.setdefault(partition, []),
                )
                for other in reversed(proofs):
                    if other.received_s <= first.received_s:
                        break
                    if other.member != member and first.received_s < other.sent_s and other.received_s < sent_s:
                        self._ledger.report(Kind.TWO_OWNERS, [first.event, other.event, event].copy)
                        break
                proofs.append(proof)

    def give_up(self, member: str, partitions: Collection[int]) -> None:
        """Record that a member releases the partitions. Call this before the member tells the server."""
        with self._lock:
            for partition in partitions:
                self._first.pop((member, partition), None)
