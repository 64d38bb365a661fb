"""Checks the records and committed offsets that a server returns against the `Ledger` of what clients have sent."""

from __future__ import annotations

import time
from collections.abc import Iterable, Mapping, Sequence
from functools import partial

from compat.history.anomalies import Event, Kind
from compat.history.ledger import Ledger, Place, Write, now, parse_value


class Checker:
    """Compares the records that one consumer reads from a topic with those that the producers have sent.

    The consumer must start at offset 0, and must leave out aborted records.
    """

    def __init__(self, ledger: Ledger, reader: str) -> None:
        self._ledger, self._reader = ledger, reader
        self.positions = dict.fromkeys(range(ledger.partitions), 0)
        """The next offset to read in each partition."""
        self._found: dict[Write, Place] = {}
        self._latest: dict[tuple[str, int], Write] = {}
        """The latest acknowledged record read from each (producer, partition), used to detect reordered records."""
        self._unread: list[Write] = []
        self._promises_seen = 0

    def read(self, records: Iterable[tuple[int, int, bytes | None]]) -> int:
        """Check records, given as (partition, offset, value) in order of arrival, and return how many there were."""
        count = 0
        with self._ledger.lock:
            for partition, offset, value in records:
                count += 1
                self.positions[partition] = max(self.positions[partition], offset + 1)
                self._check(Place(partition, offset, time.monotonic(), self._reader), value)
        return count

    def _check(self, place: Place, value: bytes | None) -> None:
        ledger = self._ledger
        producer, number = parse_value(value) or ("", 0)
        if number >= len(ledger.writes.get(producer, ())):
            text = f"{self._reader} read {value!r:.60} at offset {place.offset} in partition {place.partition}"
            ledger.report(Kind.INVENTED_RECORD, lambda: [now(text)])
            return
        write = ledger.writes[producer][number]

        def history(*others: Write) -> list[Event]:
            events = [event for each in (*others, write) for event in each.history()]
            return [*events, *(each.event_at(self._found[each]) for each in (*others, write)), write.event_at(place)]

        if self._found.setdefault(write, place) is not place:
            ledger.report(Kind.DUPLICATE_WRITE, history)
            return
        if write.partition not in (None, place.partition):
            ledger.report(Kind.INVENTED_RECORD, history)
        if write.transaction and not write.transaction.may_be_visible:
            ledger.report(Kind.ABORTED_READ, history)
            return
        if any(each and each.offset is not None and each[:2] != place[:2] for each in (write.place, write.first_read)):
            ledger.report(Kind.WRONG_OFFSET, history)
        if write.acknowledged:  # a write with an unknown outcome may arrive after its producer's later ones
            earlier = self._latest.get((producer, place.partition), write)
            if earlier.number > number:
                ledger.report(Kind.REORDERED_WRITE, partial(history, earlier))
            self._latest[producer, place.partition] = write
        if write.transaction:
            ledger.promise(write.transaction, write.event_at(place))
        elif not (write.acknowledged or write.first_read):
            ledger.promised.append(write)
        write.first_read = write.first_read or place

    def unread(self) -> list[Write]:
        """Return the records that must be in the log, such as acknowledged ones, but have not been read yet."""
        with self._ledger.lock:
            new = self._ledger.promised[self._promises_seen :]
            self._promises_seen += len(new)
            self._unread = [each for each in self._unread + new if each not in self._found]
            return self._unread

    def ahead(self, writes: Iterable[Write]) -> list[Write]:
        """Return those of `writes` that this consumer may still read, because it has not passed their offsets yet."""
        places = ((each, each.place) for each in writes if each not in self._found)
        return [each for each, at in places if at and (at.offset or 0) >= self.positions.get(at.partition, 0)]

    def check_found(self, writes: Sequence[Write]) -> None:
        """Report each of `writes` that the consumer has not read as lost. Call this after the last fetch.

        If the consumer did read another record of the same transaction, report a partial transaction instead.
        """
        with self._ledger.lock:
            for write in (each for each in writes if each not in self._found):
                siblings = write.transaction.writes if write.transaction else ()
                visible = [each for each in siblings if each in self._found][:1]
                kind = Kind.PARTIAL_TRANSACTION if visible else Kind.LOST_WRITE
                self._ledger.report(kind, partial(self._history_of_loss, write, visible))

    def _history_of_loss(self, write: Write, visible: Sequence[Write]) -> list[Event]:
        events = [*write.history(), *(each.event_at(self._found[each]) for each in visible)]
        if place := write.place:
            events += [each.event_at(at) for each, at in self._found.items() if at[:2] == place[:2]]
        partition = (place or write.acknowledged or Place(write.partition or 0, None, 0)).partition
        end = self.positions.get(partition, 0)
        return [*events, now(f"{self._reader} has read partition {partition} up to offset {end}, without {write}")]


def check_committed(ledger: Ledger, group: str, promised: Mapping[int, int], stored: Mapping[int, int]) -> None:
    """Report an anomaly for each group offset that the server has lost, invented or taken from an aborted transaction.

    `stored` has the offsets that OffsetFetch returned. `promised` has those known to be committed: get them from
    `Ledger.committed` before sending the OffsetFetch. Both map partitions to offsets.
    """
    with ledger.lock:
        for partition in sorted({*promised, *stored}):
            _check_offset(ledger, group, partition, promised.get(partition), stored.get(partition))


def _check_offset(ledger: Ledger, group: str, partition: int, promised: int | None, stored: int | None) -> None:
    attempts = ledger.attempts(group, partition)
    shown = "no offset" if stored is None else f"offset {stored}"
    fetched = now(f"the server returned {shown} of partition {partition} for {group}")
    commit = None if stored is None else attempts.get(stored)
    latest = [] if promised is None else attempts[promised].history()
    if stored is not None and commit is None:
        ledger.report(Kind.INVENTED_COMMIT, lambda: [*latest, fetched])
    elif commit and commit.transaction and not commit.transaction.may_be_visible:
        ledger.report(Kind.ABORTED_READ, lambda: [*commit.history(), fetched])
    elif promised is not None and (commit is None or (commit.offset < promised and not commit.may_be_late)):
        ledger.report(Kind.LOST_COMMIT, lambda: [*latest, fetched])
    elif commit and commit.transaction:
        ledger.promise(commit.transaction, fetched)
