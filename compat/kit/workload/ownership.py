"""Checks that no two members of a group own a partition at the same time."""

from __future__ import annotations

import threading
import time
from collections.abc import Collection
from typing import NamedTuple

from compat.history.anomalies import Event, Kind
from compat.history.ledger import Ledger


class _Proof(NamedTuple):
    """A successful request, which shows that a member has owned a partition at some moment between the two times."""

    member: str
    sent_s: float
    received_s: float
    event: Event


class Ownership:
    """Collects the proofs of one group.

    It is an anomaly if one member's proof lies wholly between two proofs of another member that has not given the
    partition up meanwhile. No delay can cause that.
    """

    def __init__(self, ledger: Ledger) -> None:
        self._ledger, self._lock = ledger, threading.Lock()
        self._proofs: dict[int, list[_Proof]] = {}
        self._first: dict[tuple[str, int], _Proof] = {}
        """The first proof since the member has got the partition."""

    def confirm(self, member: str, partitions: Collection[int], sent_s: float, request: str) -> None:
        """Enter that a request has just succeeded which only the owner of the partitions may send."""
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
        """Enter that a member is about to tell the server that it no longer owns the partitions."""
        with self._lock:
            for partition in partitions:
                self._first.pop((member, partition), None)
