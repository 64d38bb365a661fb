"""What a partition must contain, and what it may have lost to DeleteRecords, retention and compaction."""

import math
from dataclasses import dataclass, field
from typing import NamedTuple

from tests.sim.checks.history import Violation

DAY_MS = 24 * 3600 * 1000
"""Producer ids and delegation tokens expire after a day."""
_RECORDS_BELOW_SIZE_LIMIT = 4


class Partition(NamedTuple):
    """A partition of one incarnation of a topic."""

    topic: str
    index: int
    topic_id: bytes

    def __repr__(self):
        return f"{self.topic}-{self.index}"


@dataclass
class Transaction:
    may_commit: bool = False
    """Whether a commit has been requested."""
    is_committed: bool | None = None
    """None until a response or a reader has shown the outcome."""

    def resolve(self, is_committed, subject):
        if is_committed and not self.may_commit:
            raise Violation(f"{subject} is visible, although its transaction was never committed")
        if self.is_committed not in (None, is_committed):
            raise Violation(f"the transaction of {subject} was both committed and aborted")
        self.is_committed = is_committed


@dataclass
class Sent:
    """A record that a client has sent. It has its unique `number` in a header."""

    number: int
    topic: str
    index: int
    key: bytes
    value: bytes | None
    timestamp: int
    transaction: Transaction | None = None
    attempts: int = 0
    may_lack_sequence: bool = False
    """Whether a producer without a producer id may have retried it."""
    offset: int | None = None

    def may_follow(self, offset):
        return self.offset is None or self.offset > offset or self.attempts > 1 or self.may_lack_sequence

    @property
    def may_be_committed(self):
        transaction = self.transaction
        return transaction is None or (transaction.may_commit and transaction.is_committed is not False)

    @property
    def is_committed(self):
        return self.transaction is None or self.transaction.is_committed is True


@dataclass
class Cleanup:
    """The most aggressive cleanup that a topic's settings have ever allowed."""

    compacts: bool = False
    retention_ms: float = math.inf
    has_size_limit: bool = False
    compaction_lag_ms: float = math.inf
    tombstone_retention_ms: float = math.inf


@dataclass
class PartitionModel:
    partition: Partition
    model: object
    records: dict[int, Sent] = field(default_factory=dict)
    """The records that were acknowledged or read, by offset."""
    epochs: dict[int, int] = field(default_factory=dict)
    """The leader epochs of the records that were read, by offset."""
    start: int = 0
    """The highest offset of an acknowledged DeleteRecords request."""
    end: int = 0
    """The highest end offset that a client knows."""

    def fail(self, what):
        raise Violation(f"{self.partition}: {what}")

    @property
    def cleanup(self):
        return self.model.cleanups[self.partition.topic_id]

    def store(self, offset, sent):
        """Note that a record was acknowledged or read at an offset."""
        known = self.records.setdefault(offset, sent)
        if known is not sent:
            self.fail(f"offset {offset} has record {sent.number}, but had record {known.number}")
        is_repeated = sent.offset not in (None, offset) and self.records.get(sent.offset) is sent
        if is_repeated and not self._may_repeat(min(offset, sent.offset)):
            self.fail(f"record {sent.number} is stored at both {sent.offset} and {offset}")
        sent.offset = offset
        self.end = max(self.end, offset + 1)

    def _may_repeat(self, offset):
        """Return whether a record was sent again after the leader may have forgotten its sequence number."""
        may_be_forgotten = self.model.advanced_ms >= DAY_MS or self.may_be_deleted(offset)
        sent = self.records[offset]
        return sent.may_lack_sequence or (sent.attempts > 1 and may_be_forgotten)

    def may_be_deleted(self, offset):
        """Return whether DeleteRecords or retention may have removed a known record."""
        if offset < self.start or (self.cleanup.has_size_limit and not self._is_among_newest(offset)):
            return True
        pending = self.model.pending_deletions[self.partition.topic, self.partition.index]
        if any(offset < before for before in pending):
            return True
        return self.model.latest_time_ms - self.records[offset].timestamp > self.cleanup.retention_ms

    def _is_among_newest(self, offset):
        """Return whether too few records can follow this one to reach the size limit."""
        later = 0
        for sent in reversed(self.model.sent.values()):
            if (sent.topic, sent.index) == self.partition[:2] and sent.may_follow(offset):
                later += 1
            if later == _RECORDS_BELOW_SIZE_LIMIT:
                return False
        return True

    def may_be_compacted(self, offset):
        sent = self.records[offset]
        age_ms = self.model.latest_time_ms - sent.timestamp
        if age_ms < self.cleanup.compaction_lag_ms:
            return False
        is_old_tombstone = sent.value is None and age_ms >= self.cleanup.tombstone_retention_ms
        if is_old_tombstone or not sent.is_committed or self._may_repeat(offset) or sent.offset != offset:
            return True
        others = self.model.sent_by_key[sent.topic, sent.index, sent.key]
        return any(other is not sent and other.may_follow(offset) and other.may_be_committed for other in others)

    def must_exist(self, offset):
        return not self.may_be_deleted(offset) and not self.may_be_compacted(offset)

    def check_start(self, start, deleted_before):
        """Check a log start offset. `deleted_before` is the value of `self.start` when the request was sent."""
        if start < deleted_before:
            self.fail(f"deleted records are back: the log starts at {start}, not at {deleted_before}")
        for offset in self.records:
            if offset < start and self.must_exist(offset):
                self.fail(f"the log starts at {start}, but nothing allowed the deletion of offset {offset}")

    def check_end(self, end, known_end):
        if end < known_end:
            self.fail(f"the log ends at {end}, but had reached {known_end}")
        self.end = max(self.end, end)

    def check_complete(self, offsets, first, end):
        """Check that a read from `first` to `end`, which has returned `offsets`, has skipped no record."""
        for offset, sent in self.records.items():
            if first <= offset < end and offset not in offsets and not self.may_be_compacted(offset):
                self.fail(f"record {sent.number} at offset {offset} is lost")

    def check_not_revived(self, visible, end):
        """Check a read of the whole log up to `end`: no key may have an older value than its last committed record."""
        newest = {sent.key: offset for offset, sent in sorted(visible.items())}
        for offset, sent in self.records.items():
            if sent.is_committed and newest.get(sent.key, math.inf) < offset < end:
                self.fail(f"the value at offset {newest[sent.key]} is back, although offset {offset} has replaced it")
