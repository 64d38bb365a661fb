"""The ledger records what clients have sent, and which of it the server is obliged to keep.

A write is called *promised* once the server has acknowledged it or a reader has seen it: from then on, it must stay in
the log. A transactional write is promised once its transaction is known to be committed. Any other write has an unknown
outcome, and may or may not be in the log.
"""

from __future__ import annotations

import threading
import time
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from compat.history.anomalies import Anomaly, Event, Kind

VALUE_SIZE_BYTES: Final = 200
_VIOLATIONS_MAX: Final = 50
_EXAMPLES_MAX: Final = 3
"""How many examples of each kind of anomaly, such as a lost record, are kept in full. Further ones are only counted."""


def make_value(producer: str, number: int) -> bytes:
    """Build a value that identifies its record: the producer's name and `number`, repeated to fill 200 bytes."""
    head = f"{producer} {number} "
    return (head * (VALUE_SIZE_BYTES // len(head) + 1))[:VALUE_SIZE_BYTES].encode()


def parse_value(value: bytes | None) -> tuple[str, int] | None:
    """Return the producer name and record number from a value built by `make_value`, or None for any other value."""
    words = (value or b"").split(b" ", 2)
    if len(words) != 3 or not words[1].isdigit() or len(words[1]) > 18:
        return None
    producer, number = words[0].decode(errors="replace"), int(words[1])
    return (producer, number) if make_value(producer, number) == value else None


def now(text: str) -> Event:
    return Event(time.monotonic(), text)


class Place(NamedTuple):
    """The partition, offset and time at which a record was acknowledged or read.

    `reader` names the consumer that read it, and is empty for an acknowledgement.
    """

    partition: int
    offset: int | None
    time_s: float
    reader: str = ""


@dataclass(eq=False)
class Transaction:
    """A transaction, with its records and offset commits.

    `may_be_visible` says whether `read_committed` consumers are allowed to see the records. It becomes true when the
    producer sends the commit, unless the producer has already been fenced.
    """

    name: str
    events: list[Event] = field(default_factory=list)
    writes: list[Write] = field(default_factory=list)
    commits: list[Commit] = field(default_factory=list)
    may_be_visible: bool = False
    is_committed: bool = False
    is_ended: bool = False
    """Whether the transaction is known to be committed or aborted, so that it must no longer block readers."""


@dataclass(slots=True, eq=False)
class Write:
    """A record that a producer has sent. `partition` is None if the client library chooses the partition."""

    producer: str
    number: int
    sent_s: float
    partition: int | None = None
    transaction: Transaction | None = None
    retry: Event | None = None
    acknowledged: Place | None = None
    first_read: Place | None = None

    def __str__(self) -> str:
        return f"record {self.number} of {self.producer}"

    @property
    def place(self) -> Place | None:
        """The partition and offset at which readers must find the record, or None if its offset is not known yet."""
        return self.acknowledged if self.acknowledged and self.acknowledged.offset is not None else self.first_read

    def history(self) -> list[Event]:
        target = "" if self.partition is None else f" to partition {self.partition}"
        inside = f" in {self.transaction.name}" if self.transaction else ""
        events = [Event(self.sent_s, f"{self.producer} sent its record {self.number}{target}{inside}")]
        events += [self.retry] if self.retry else []
        events += [self.event_at(place) for place in (self.acknowledged, self.first_read) if place]
        return events + (self.transaction.events if self.transaction else [])

    def event_at(self, place: Place) -> Event:
        action = f"{place.reader} read" if place.reader else "the server acknowledged"
        offset = "without an offset" if place.offset is None else f"at offset {place.offset}"
        return Event(place.time_s, f"{action} {self} {offset} in partition {place.partition}")


@dataclass(eq=False)
class Commit:
    """One attempt by a client to commit a group's offset for a partition."""

    group: str
    partition: int
    offset: int
    events: list[Event]
    transaction: Transaction | None = None
    may_be_late: bool = False
    """Whether the request's outcome is unknown, so that the server may still apply it after a newer commit."""

    def history(self) -> list[Event]:
        return self.events + (self.transaction.events if self.transaction else [])


class Ledger:
    """Records the writes, transactions and offset commits of one topic, and the anomalies found in them.

    All methods are thread-safe. Hold `lock` to read the attributes.

    `anomalies` keeps a few examples of each kind. `violations` has these examples as text, plus any other workload
    failures. `outages` lists events such as a server restart. An anomaly's history includes the outages that happened
    between its first and last event.
    """

    def __init__(self, partitions: int) -> None:
        self.partitions = partitions
        self.lock = threading.RLock()
        self.start_s = time.monotonic()
        self.anomalies: list[Anomaly] = []
        self.anomaly_counts: Counter[Kind] = Counter()
        self.violations: list[str] = []
        self.outages: list[Event] = []
        self.writes: dict[str, list[Write]] = {}
        self.promised: list[Write] = []
        self.transactions: list[Transaction] = []
        self.acknowledged = 0
        """The number of acknowledged writes."""
        self._by_place: dict[tuple[int, int], Write] = {}
        self._attempts: dict[tuple[str, int], dict[int, Commit]] = {}
        self._committed: dict[tuple[str, int], int] = {}
        self._commit_counts: Counter[str] = Counter()

    def violate(self, text: str) -> None:
        with self.lock:
            if len(self.violations) < _VIOLATIONS_MAX:
                self.violations.append(text)

    def report(self, kind: Kind, history: Callable[[], Iterable[Event]]) -> None:
        """Count an anomaly, and keep the first few of each kind as examples.

        `history` returns the events that led to the anomaly. It is called only if the anomaly is kept.
        """
        with self.lock:
            self.anomaly_counts[kind] += 1
            if self.anomaly_counts[kind] <= _EXAMPLES_MAX:
                events = sorted(dict.fromkeys(history()), key=lambda each: each.time_s)
                events += [each for each in self.outages if events[0].time_s < each.time_s < events[-1].time_s]
                self.anomalies.append(Anomaly(kind, sorted(events, key=lambda each: each.time_s)))
                self.violate(f"{kind.summary} {'; '.join(self.anomalies[-1].lines(self.start_s))}")

    # -- records --

    @property
    def sent(self) -> int:
        with self.lock:
            return sum(map(len, self.writes.values()))

    def send(self, producer: str, partition: int | None = None, transaction: Transaction | None = None) -> int:
        """Register a record that `producer` is about to send, and return its index among that producer's records."""
        with self.lock:
            writes = self.writes.setdefault(producer, [])
            writes.append(Write(producer, len(writes), time.monotonic(), partition, transaction))
            if transaction:
                transaction.writes.append(writes[-1])
            return len(writes) - 1

    def retry(self, producer: str, number: int, reason: str) -> None:
        with self.lock:
            self.writes[producer][number].retry = now(f"{producer} sent its record {number} again: {reason}")

    def acknowledge(self, producer: str, number: int, partition: int, offset: int | None) -> None:
        """Mark a record as acknowledged. `offset` may be None, because the response to a retry can lack it."""
        with self.lock:
            write, place = self.writes[producer][number], Place(partition, offset, time.monotonic())
            if (earlier := write.acknowledged) is None:
                self.acknowledged += 1
                self.promised += [write] if write.transaction is None and write.first_read is None else []
            if earlier is None or earlier.offset is None:
                write.acknowledged = place
            elif offset not in (None, earlier.offset):
                self.report(Kind.WRONG_OFFSET, lambda: [*write.history(), write.event_at(place)])
            if offset is not None and (other := self._by_place.setdefault((partition, offset), write)) is not write:
                self.report(Kind.REUSED_OFFSET, lambda: [*other.history(), *write.history(), write.event_at(place)])

    # -- transactions --

    def begin(self, producer: str) -> Transaction:
        with self.lock:
            self.transactions.append(Transaction(f"transaction {len(self.transactions)}"))
            self.transactions[-1].events.append(now(f"{producer} began {self.transactions[-1].name}"))
            return self.transactions[-1]

    def promise(self, transaction: Transaction, evidence: Event) -> None:
        """Mark a transaction as committed, so that the server must keep its records and offsets from now on.

        `evidence` is the event that proves the commit: the server acknowledged it, or a client read part of the
        transaction.
        """
        with self.lock:
            if not transaction.is_committed:
                transaction.is_committed = True
                transaction.events.append(evidence)
                self.promised += transaction.writes
                for commit in transaction.commits:
                    self._promise_offset(commit)

    # -- committed offsets --

    def attempt_commit(self, group: str, offsets: Mapping[int, int], transaction: Transaction | None = None) -> None:
        """Register an offset commit that is about to be sent. From now on, the server may return these offsets."""
        with self.lock:
            for partition, offset in offsets.items():
                inside = f" in {transaction.name}" if transaction else ""
                sent = now(f"a client committed offset {offset} of partition {partition} for {group}{inside}")
                commit = Commit(group, partition, offset, [sent], transaction)
                self._attempts.setdefault((group, partition), {}).setdefault(offset, commit)
                if transaction:
                    transaction.commits.append(commit)

    def commit(self, group: str, offsets: Mapping[int, int]) -> None:
        """Mark a non-transactional offset commit as acknowledged by the server."""
        with self.lock:
            self._commit_counts[group] += 1
            for partition, offset in offsets.items():
                commit = self._attempts[group, partition][offset]
                commit.events[1:] = [now(f"the server acknowledged the commit of offset {offset}")]
                self._promise_offset(commit)

    def doubt_commit(self, group: str, offsets: Mapping[int, int]) -> None:
        """Mark an offset commit's outcome as unknown, for example after a timeout. The server may apply it later."""
        with self.lock:
            for partition, offset in offsets.items():
                self._attempts[group, partition][offset].may_be_late = True

    def _promise_offset(self, commit: Commit) -> None:
        place = commit.group, commit.partition
        self._committed[place] = max(commit.offset, self._committed.get(place, 0))

    def attempts(self, group: str, partition: int) -> Mapping[int, Commit]:
        """Return the commits that clients have sent for a partition, by offset. The caller must hold `lock`."""
        return self._attempts.get((group, partition), {})

    def committed(self, group: str) -> dict[int, int]:
        """Return, for each partition, the highest offset that the group is known to have committed successfully."""
        with self.lock:
            return {partition: offset for (name, partition), offset in self._committed.items() if name == group}

    def commits(self, group: str | None = None) -> int:
        """Return the number of acknowledged commit requests of a group, or of all groups."""
        with self.lock:
            return self._commit_counts.total() if group is None else self._commit_counts[group]
