"""Load test consumers that read a topic during or after the load, and check its records against what was sent."""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import Any, Final

from compat.history.anomalies import Event, Kind
from compat.history.checker import Checker
from compat.history.ledger import Write, now
from compat.kit.workload.connections import Connections, Failure, Pending
from compat.kit.workload.worker import Scene, Worker
from klamm.client.reading import Fetched
from klamm.kproto import errors, records
from klamm.kproto.compression import CompressionError

_WAIT_MS: Final = 100
_SMALL_BYTES: Final = 16 << 10
"""A small fetch size, chosen so that most Fetch responses begin and end in the middle of a transaction."""
_LARGE_BYTES: Final = 1 << 20
_NO_SESSION: Final = -1
_DATA_IS_GONE: Final = (
    errors.UNKNOWN_TOPIC_OR_PARTITION, errors.UNKNOWN_TOPIC_ID, errors.INCONSISTENT_TOPIC_ID,
    errors.OFFSET_OUT_OF_RANGE, errors.CORRUPT_MESSAGE, errors.KAFKA_STORAGE_ERROR, errors.UNKNOWN_SERVER_ERROR,
)  # fmt: skip
"""Fetch errors that, if they persist, indicate lost or damaged data rather than a slow server."""


class _Session:
    """An incremental fetch session with one broker. `offsets` has the fetch offsets last sent to that broker."""

    def __init__(self, epoch: int) -> None:
        self.id, self.epoch = 0, epoch
        self.offsets: dict[int, int] = {}


class LogReader:
    """Reads all partitions of a topic from offset 0, as a consumer does."""

    def __init__(
        self, scene: Scene, connections: Connections, name: str, *,
        is_committed: bool, has_sessions: bool = False, size_bytes: int = _LARGE_BYTES,
    ) -> None:  # fmt: skip
        self.checker = Checker(scene.ledger, name)
        self._topic, self._ledger, self._connections, self._name = scene.topic, scene.ledger, connections, name
        self._is_committed, self._has_sessions, self._size_bytes = is_committed, has_sessions, size_bytes
        self._sessions: dict[int, _Session] = {}
        self.high_watermarks: dict[int, int] = {}
        self.epochs: dict[int, dict[int, int]] = {partition: {} for partition in self.checker.positions}
        """The end offset of each leader epoch, as seen in the fetched batches: {partition: {leader epoch: offset}}."""

    def fetch(self) -> bool:
        """Fetch once from each leader, and return whether any position has moved. Raises Failure."""
        before = dict(self.checker.positions)
        by_leader: dict[int, dict[int, int]] = {}
        try:
            for partition, offset in before.items():
                by_leader.setdefault(self._connections.leader(partition), {})[partition] = offset
            requests = {leader: self._request(leader, offsets) for leader, offsets in by_leader.items()}
            for leader, pending in requests.items():
                self._take(self._sessions[leader], self._connections.receive(pending))
        except Failure:
            self._sessions = {}
            self._connections.cut()  # other responses may be pending
            raise
        self._connections.working_apis.add("Fetch")
        return before != self.checker.positions

    def _request(self, leader: int, offsets: dict[int, int]) -> Pending:
        session = self._sessions.get(leader)
        if session is None or not session.id or session.offsets.keys() != offsets.keys():
            session = self._sessions[leader] = _Session(0 if self._has_sessions else _NO_SESSION)
        rows = [
            {"partition": partition, "fetch_offset": offset, "partition_max_bytes": self._size_bytes}
            for partition, offset in offsets.items()
            if session.offsets.get(partition) != offset
        ]
        session.offsets = offsets
        topics = [{"topic": self._topic.name, "topic_id": self._topic.topic_id, "partitions": rows}] if rows else []
        return self._connections.send(
            leader, "Fetch", max_wait_ms=_WAIT_MS, min_bytes=1, max_bytes=4 * _LARGE_BYTES, topics=topics,
            isolation_level=int(self._is_committed), session_id=session.id, session_epoch=session.epoch,
        )  # fmt: skip

    def _take(self, session: _Session, response: Any) -> None:
        if response.error_code:
            raise self._connections.failure("Fetch", response.error_code)
        session.id, session.epoch = response.session_id if self._has_sessions else 0, session.epoch + 1
        rows = [row for topic in response.responses for row in topic.partitions if row.partition_index in self.epochs]
        for row in (row for row in rows if not row.error_code):
            self.high_watermarks[row.partition_index] = row.high_watermark
            try:
                self._take_records(row)
            except (records.CorruptBatch, CompressionError):
                raise Failure("Fetch", errors.CORRUPT_MESSAGE) from None
        for row in (row for row in rows if row.error_code):
            raise self._connections.failure("Fetch", row.error_code)

    def _take_records(self, row: Any) -> None:
        partition, positions = row.partition_index, self.checker.positions
        aborted = (row.aborted_transactions or ()) if self._is_committed else ()
        for batch, state in Fetched(bytes(row.records or b""), aborted).batches():
            records.validate_batch(batch.view)
            self.epochs[partition][batch.partition_leader_epoch] = batch.next_offset
            if state is None and not batch.is_control:
                new = [each for each in records.iter_records(batch) if each.offset >= positions[partition]]
                self.checker.read((partition, each.offset, each.value) for each in new)
            positions[partition] = max(positions[partition], batch.next_offset)

    def last_fetch(self, write: Write) -> Event:
        """Describe where this consumer is stuck in the partition of `write`, a record that it has failed to read.

        The text has what a real consumer needs to repeat the stall, and becomes part of the report.
        """
        partition = write.partition or 0
        mode = "read_committed" if self._is_committed else "read_uncommitted"
        return now(
            f"{self._name} gets nothing at offset {self.checker.positions[partition]} in partition {partition} with "
            f"{mode} and partition_max_bytes={self._size_bytes}; "
            f"the high watermark is {self.high_watermarks.get(partition, 'unknown')}"
        )


class Reader(Worker):
    """A consumer that reads a topic until its `writers` finish, and then checks that no record has been lost.

    With `is_last`, it starts reading only after the writers finish, and uses small fetches.
    """

    def __init__(
        self, scene: Scene, name: str, writers: Sequence[Worker], *,
        is_committed: bool = False, is_old: bool = False, is_last: bool = False,
    ) -> None:  # fmt: skip
        super().__init__(scene, name, is_old=is_old)
        self._writers, self._is_last = writers, is_last
        self.rounds_needed = 0 if is_last else 1
        self._log = LogReader(
            scene, self._connections, name, is_committed=is_committed, has_sessions=not (is_old or is_last),
            size_bytes=_SMALL_BYTES if is_last else _LARGE_BYTES,
        )  # fmt: skip

    def goes_on(self) -> bool:
        return any(each.is_alive() for each in self._writers)

    def round(self) -> None:
        if not self._is_last:
            if self._random.random() < 0.05:
                self._connections.cut()
            self._connections.retrying(self._log.fetch)

    def finish(self) -> None:
        checker = self._log.checker
        try:
            unread = self._read_to_the_end()
        except Failure as failure:
            ahead = checker.ahead(checker.unread())
            if not (failure.code in _DATA_IS_GONE and failure.has_lasted and ahead and self._has_fetch_worked()):
                raise
            failed = now(f"{self.name} tried for {self._schedule.timeout_s:g} s to read the topic, but {failure}")
            self._ledger.report(Kind.UNREADABLE, lambda: [*ahead[0].history(), failed])
            return
        # Records below the high watermark that the reader has not reached are blocked, and not lost.
        ends = self._log.high_watermarks
        blocked = {each for each in checker.ahead(unread) if _offset(each) < ends.get(each.partition or 0, 0)}
        checker.check_found([each for each in unread if each not in blocked])
        for partition in {each.partition for each in blocked}:
            self._check_blocked(min((each for each in blocked if each.partition == partition), key=_offset))

    def _has_fetch_worked(self) -> bool:
        with self._ledger.lock:
            return any(each.first_read for each in self._ledger.promised)

    def _read_to_the_end(self) -> list[Write]:
        """Fetch until no more records arrive, and return the writes that must be in the log but were not found.

        If a missing write could still arrive, keep fetching until a full timeout passes with no new data and no errors.
        """
        checker, moved_s = self._log.checker, time.monotonic()
        while True:
            asked_s, unread = time.monotonic(), checker.unread()
            if self._connections.retrying(self._log.fetch, _DATA_IS_GONE):
                moved_s = time.monotonic()
                continue
            may_come = checker.ahead(unread) or any(each.place is None for each in unread)
            if not may_come or asked_s > max(moved_s, self._connections.disturbed_s) + self._schedule.timeout_s:
                return unread
            self._schedule.pause(0.05)

    def _check_blocked(self, write: Write) -> None:
        """Report an anomaly for a record that is below the high watermark, but that this consumer cannot read.

        If an earlier transaction in the partition may still be open, that explains it. The check is then only marked as
        incomplete.
        """
        with self._ledger.lock:
            unended = (each for one in self._ledger.transactions if not one.is_ended for each in one.writes)
            if any(each.partition == write.partition and _offset(each) < _offset(write) for each in unended):
                self.gap = f"{self.name} is blocked by a transaction that its producer could not end"
            else:
                self._ledger.report(Kind.BLOCKED_READER, lambda: [*write.history(), self._log.last_fetch(write)])


def _offset(write: Write) -> int:
    """Return the offset of a write, or -1 if it is unknown."""
    return -1 if write.place is None or write.place.offset is None else write.place.offset
