"""A client that reports every error and retries only on request. Each record value identifies its partition."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable
from typing import Any

from compat.harness.cluster_view import view
from compat.harness.connection import OF_GROUP, Connection
from compat.harness.waiting import wait_until
from klamm.kproto import records
from klamm.kproto.errors import name_of
from klamm.kproto.messages.describe_log_dirs import DescribeLogDirsRequest
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest
from klamm.kproto.messages.offset_commit import OffsetCommitRequest
from klamm.kproto.messages.offset_fetch import OffsetFetchRequest

TOPIC = "disk"
NONE, GONE = "NONE", "gone"
"""Errors have Kafka's names; GONE stands for the error when the broker has gone."""
_NOT_YET = ("NOT_LEADER_OR_FOLLOWER", "LEADER_NOT_AVAILABLE", "UNKNOWN_TOPIC_OR_PARTITION")
_TIMEOUT_S = 15.0


class Client:
    """Talks to one broker; a broken connection is opened again for the next request."""

    def __init__(self, address: str) -> None:
        self._address = address
        self._open: Connection | None = None
        self._acknowledged: dict[int, dict[int, bytes]] = {}
        """Partition to offset to value."""
        self._sent = 0

    def close(self) -> None:
        if self._open is not None:
            self._open.close()
            self._open = None

    def _connection(self) -> Connection:
        if self._open is None:
            self._open = Connection(self._address, _TIMEOUT_S)
        return self._open

    def wait_for_leaders(self, partitions: Iterable[int], *, there: bool = True, timeout_s: float = 30) -> bool:
        """Wait until the partitions have a leader, or have none; False when that does not come."""
        wanted = set(partitions)

        def is_so() -> bool:
            seen = view([self._address], [TOPIC], _TIMEOUT_S)
            return seen is not None and wanted <= {p.number for p in seen.partitions if (p.leader_id >= 0) == there}

        try:
            return wait_until(is_so, timeout_s=timeout_s, pause_s=0.05)
        except TimeoutError:
            return False

    def produce(self, partition: int, size: int = 1000, count: int = 1) -> str:
        """Send one batch, and note it if it is acknowledged. Returns the error."""
        self._sent += 1
        value = f"{partition}/{self._sent}/".encode().ljust(size, b".")
        now_ms = time.time_ns() // 1_000_000
        batch = records.build_batch([records.Record(n, now_ms, None, value) for n in range(count)], base_offset=0)
        try:
            error, offset = self._connection().produce(TOPIC, batch, partition, version=9, timeout_ms=5000)
        except OSError:
            self.close()
            return GONE
        if error == NONE:
            self._acknowledged.setdefault(partition, {}).update(dict.fromkeys(range(offset, offset + count), value))
        return error

    def produce_until_led(self, partition: int, timeout_s: float = 30) -> str:
        """As `produce`, again while the broker does not know yet that it leads: so does any client, for 30 s or more.

        Metadata names a leader before that broker has begun to lead.
        """
        deadline = time.monotonic() + timeout_s
        while (error := self.produce(partition)) in _NOT_YET and time.monotonic() < deadline:
            time.sleep(0.1)
        return error

    def fetch(self, partition: int, offset: int) -> tuple[str, list[tuple[int, bytes | None]]]:
        """The error, and offset and value of each record that was read."""
        try:
            response = self._connection().fetch(TOPIC, partition, offset)
        except OSError:
            self.close()
            return GONE, []
        rows = []
        for batch in records.batches(response.records or b""):
            records.validate_batch(batch.view)
            rows += [(record.offset, record.value) for record in records.iter_records(batch) if record.offset >= offset]
        return name_of(response.error_code), rows

    def check(self, partition: int) -> list[str]:
        """Read a partition from its beginning; what is missing or wrong of what was acknowledged, in words."""
        expected = self._acknowledged.get(partition, {})
        read: dict[int, bytes | None] = {}
        offset = 0
        while True:
            error, rows = self.fetch(partition, offset)
            if error != NONE:
                return [f"partition {partition} cannot be read at {offset}: {error}"]
            if not rows:
                break
            read.update(rows)
            offset = rows[-1][0] + 1
        wrong = [f"partition {partition}, offset {at}" for at, value in expected.items() if read.get(at) != value]
        if sorted(read) != list(range(len(read))):
            wrong.append(f"partition {partition} has holes")
        foreign = [at for at, value in read.items() if not (value or b"").startswith(f"{partition}/".encode())]
        return wrong + [f"partition {partition}, offset {at} was never sent there" for at in foreign]

    def find_coordinator(self, group: str, timeout_s: float = 0) -> str:
        """The error of the last attempt."""
        ask = self._connection().ask
        response = _retried(lambda: ask(FindCoordinatorRequest, 3, key=group, key_type=OF_GROUP), timeout_s)
        return name_of(response.error_code)

    def commit(self, group: str, offset: int, timeout_s: float = 0) -> str:
        """Commit an offset as a consumer outside of a group does. Returns the error of the last attempt."""
        row = {"partition_index": 0, "committed_offset": offset, "committed_metadata": ""}
        values = {"group_id": group, "member_id": "", "topics": [{"name": TOPIC, "partitions": [row]}]}
        ask = self._connection().ask
        result = _retried(lambda: ask(OffsetCommitRequest, 7, **values).topics[0].partitions[0], timeout_s)
        return name_of(result.error_code)

    def committed(self, group: str, timeout_s: float = 10) -> int:
        """The offset that was committed last, -1 for none."""
        ask, topics = self._connection().ask, [{"name": TOPIC, "partition_indexes": [0]}]
        response = _retried(lambda: ask(OffsetFetchRequest, 5, group_id=group, topics=topics), timeout_s)
        return int(response.topics[0].partitions[0].committed_offset)

    def directory_errors(self) -> list[str]:
        """The error of each log directory, in the order of their paths."""
        response = self._connection().ask(DescribeLogDirsRequest, 4, topics=None)
        return [name_of(row.error_code) for row in sorted(response.results, key=lambda row: row.log_dir)]


def _retried(attempt: Callable[[], Any], timeout_s: float) -> Any:
    """The first result without an error, or the last one when the time is over."""
    deadline = time.monotonic() + timeout_s
    while (result := attempt()).error_code and time.monotonic() < deadline:
        time.sleep(0.05)
    return result
