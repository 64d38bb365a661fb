"""Share partitions on in-memory logs, with a share coordinator that stores immediately and a manual clock."""

from __future__ import annotations

from collections.abc import Iterable
from types import SimpleNamespace
from typing import Any

from klamm.coordinators.shares.state_batches import StateBatch, cut, merge
from klamm.kproto import records
from klamm.kproto.messages.share_fetch import ShareFetchRequest
from klamm.runtime.reply import Reply
from klamm.server.shares.delivery import ACCEPT, Acknowledgement
from klamm.server.shares.share_group_settings import ShareGroupSettings
from klamm.server.shares.share_partition import ShareDependencies, SharePartition
from klamm.server.shares.share_sessions import ConnectionKey, Member, ShareSession
from klamm.server.shares.waiting_share_fetch import WaitingShareFetch
from tests.log.conftest import LogHarness

TOPIC_ID = b"\x01" * 16
LOCK_MS = 30000


def batch(offsets: Iterable[int], size: int = 10, **fields: Any) -> bytes:
    """Return a batch with records at these offsets. Pass `base_offset` and `last_offset` to simulate compaction."""
    return records.build_batch([records.Record(offset, 1, b"k", b"v" * size) for offset in offsets], **fields)


def batches(first: int, count: int, each: int = 10, size: int = 10) -> list[bytes]:
    """Return `count` batches of `each` records."""
    return [batch(range(at, at + each), size) for at in range(first, first + count * each, each)]


def transactional(offsets: range, producer_id: int) -> bytes:
    return batch(offsets, transactional=True, producer_id=producer_id, producer_epoch=0, base_sequence=0)


def marker(offset: int, producer_id: int, *, commit: bool) -> bytes:
    key = records.control_key(records.CONTROL_COMMIT if commit else records.CONTROL_ABORT)
    row = records.Record(offset, 1, key, bytes(6))
    return records.build_batch([row], control=True, transactional=True, producer_id=producer_id, producer_epoch=0)


class Leader:
    """A partition, and its state at the share coordinator."""

    topic, topic_id, leader_epoch = "t", TOPIC_ID, 0

    def __init__(self, index: int, data: Iterable[bytes]) -> None:
        self.index = index
        self.waiters: dict[Any, None] = {}
        self.start_offset, self.stored = 0, list[StateBatch]()
        self.compact(data)

    def compact(self, data: Iterable[bytes]) -> None:
        """Replace the log with one that has these batches."""
        self.log = LogHarness().open()
        self.append(data)

    def append(self, data: Iterable[bytes]) -> None:
        for one in data:
            self.log.append_as_follower(one)
        self.log.update_high_watermark(self.log.log_end_offset)
        for waiter in list(self.waiters):
            waiter()

    def visible_end(self, isolation_level: int) -> int:
        return self.log.last_stable_offset if isolation_level else self.log.high_watermark

    def send(self, request: Any, is_needed: Any = None) -> Reply[Any]:
        row = request.topics[0].partitions[0]
        if hasattr(row, "state_batches"):
            self.start_offset = max(self.start_offset, row.start_offset)
            merge(
                self.stored, [StateBatch(*(getattr(b, name) for name in StateBatch._fields)) for b in row.state_batches]
            )
            cut(self.stored, self.start_offset)
        result = SimpleNamespace(error_code=0, state_epoch=0, start_offset=self.start_offset, state_batches=self.stored)
        reply: Reply[Any] = Reply()
        reply.resolve(SimpleNamespace(results=[SimpleNamespace(partitions=[result])]))
        return reply


class ShareHarness:
    """One group that reads a partition for each list of batches."""

    def __init__(self, *logs: Iterable[bytes], **settings: Any) -> None:
        self.clock = LogHarness().clock
        self.settings = ShareGroupSettings(LOCK_MS, 5, 2000, 0, True, "earliest", "", False)._replace(**settings)
        self.leaders = [Leader(index, data) for index, data in enumerate(logs)]
        self.leader = self.leaders[0]
        self.partitions: list[SharePartition] = []
        self.elect()

    def elect(self) -> None:
        """Simulate a leader change. The new leaders continue from the stored state."""
        for partition in self.partitions:
            partition.close(Exception())  # type: ignore[arg-type]
        dead_letters: Any = SimpleNamespace(are_written=lambda settings: False)
        self.partitions = [
            SharePartition("g", leader, ShareDependencies(self.clock, leader, dead_letters), lambda: self.settings)  # type: ignore[arg-type]
            for leader in self.leaders
        ]

    def get(self, key: Any) -> SharePartition:
        return self.partitions[key.partition]

    def member(self, name: str = "a") -> Reader:
        return Reader(self, name)


class Reader:
    """A member with a share session."""

    def __init__(self, harness: ShareHarness, name: str) -> None:
        self.harness, self.name = harness, name
        self.session = ShareSession(Member("g", name), ConnectionKey("CLIENTS", 1))
        self.session.partitions = {(TOPIC_ID, leader.index): False for leader in harness.leaders}

    def begin_fetch(self, **values: Any) -> list[dict[int, Any]]:
        """Start a fetch, and return a list that will receive the results by partition."""
        defaults = {"max_wait_ms": 0, "min_bytes": 1, "max_records": 500, "batch_size": 500, "max_bytes": 50 << 20}
        request = ShareFetchRequest(
            share_session_epoch=self.session.epoch, topics=[], forgotten_topics_data=[], **{**defaults, **values}
        )
        found: list[dict[int, Any]] = []

        def done(results: Any) -> None:
            found.append({key[1]: result for key, result in results.items()})

        WaitingShareFetch(self.harness, self.session, request, 1 << 30, self.harness.clock, done)  # type: ignore[arg-type]
        return found

    def fetch(self, **values: Any) -> list[tuple[int, int, int]]:
        """Fetch and return the acquired ranges of partition 0. `offsets` gets the offsets of the acquired records."""
        (results,) = self.begin_fetch(**values)
        data, acquired = results.get(0, (b"", []))
        found = [r.offset for one in records.batches(data) if not one.is_control for r in records.iter_records(one)]
        self.offsets = [offset for offset in found if any(first <= offset <= last for first, last, _ in acquired)]
        return list(acquired)

    def acknowledge(self, ranges: Iterable[tuple[int, ...]], kind: int = ACCEPT, partition: int = 0) -> None:
        rows = [Acknowledgement(first, last, kind) for first, last, *_ in ranges]
        assert self.harness.partitions[partition].acknowledge(self.name, rows).result() == 0

    def drain(self, **values: Any) -> list[int]:
        """Accept all that can be fetched. Returns the offsets of the records."""
        found: list[int] = []
        while acquired := self.fetch(**values):
            found += self.offsets
            self.acknowledge(acquired)
        return found
