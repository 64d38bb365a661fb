"""Workload producers that pipeline requests, and deliberately drop connections and resend batches."""

from __future__ import annotations

import time
from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from typing import Any, Final, NamedTuple

from compat.history.anomalies import Event, Kind
from compat.history.ledger import Transaction, make_value, now
from compat.kit.workload.connections import Failure, Pending
from compat.kit.workload.worker import Scene, Worker
from klamm.kproto import errors, records

IN_FLIGHT_MAX: Final = 5
"""The most batches in flight per partition. To detect duplicates, a broker remembers only five per producer."""
RECORDS_MAX: Final = 20_000
"""The number of records in a load test's topic at which its producers stop. They take about 4 MB."""
_NEW_IDS_MAX: Final = 2_000
"""The most producer ids to request after a restart, to see whether the server issues an old id again.

This is enough to pass all the ids that the test cases used before the workload began.
"""
_ALL: Final = -1
_STORED: Final = (errors.NONE, errors.DUPLICATE_SEQUENCE_NUMBER)


class Batch(NamedTuple):
    """An encoded record batch. `numbers` has the number that `Ledger.send` returned for each of its records."""

    partition: int
    numbers: Sequence[int]
    data: bytes


class Identity:
    """A producer id and epoch, with the next sequence number of each partition."""

    def __init__(self, producer_id: int, epoch: int) -> None:
        self.fields = {"producer_id": producer_id, "producer_epoch": epoch}
        self.sequences: dict[int, int] = {}


class Producer(Worker):
    """A producer without idempotence. It never retries, so none of its records may be stored twice."""

    def __init__(self, scene: Scene, name: str, *, is_old: bool = False, acks: int = _ALL) -> None:
        super().__init__(scene, name, is_old=is_old)
        self.partitions: Sequence[int] = range(scene.topic.partitions)
        self._acks = acks
        self._transactional_id: str | None = None
        self._produce_version: int | None = None
        """The highest Produce version to send, or None for the default. Transactional producers set this."""

    def round(self) -> None:
        if self._is_full():
            return
        self._connections.retrying(lambda: [*map(self._connections.leader, self.partitions)])
        began_s, batches = time.monotonic(), self._window(self.partitions, self._random.randint(1, IN_FLIGHT_MAX))
        if self.rounds % 4 == 3:
            self._send_and_cut(batches)
            return
        for batch, failure in self._send(batches).items():
            if self._was_undisturbed_since(began_s):
                self._blame(failure, self._history(batch))
            raise failure

    def _write_plain_records(self) -> None:
        for failure in self._send(self._window(self.partitions, 1)).values():
            raise failure

    def _is_full(self) -> bool:
        """Return whether the topic's producers have reached their current record limit, and must pause.

        The limit on the total sent is normally `RECORDS_MAX`. If the test restarts the server, the limit is 40% of
        that before the restart and 70% during it, so that some records are left to send afterwards.
        """
        schedule = self._schedule
        share = 0.7 if schedule.is_restarting else 0.4 if schedule.has_restart and schedule.restart_ended_s < 0 else 1
        return self._ledger.sent >= RECORDS_MAX * share

    def _window(
        self, partitions: Iterable[int], count: int, identity: Identity | None = None, inside: Transaction | None = None
    ) -> list[Batch]:
        """Build `count` new record batches for each of the partitions, without sending them."""
        return [self._batch(partition, identity, inside) for partition in [*partitions] * count]

    def _batch(self, partition: int, identity: Identity | None, inside: Transaction | None) -> Batch:
        numbers = tuple(self._ledger.send(self.name, partition, inside) for _ in range(self._random.randint(1, 3)))
        now_ms = time.time_ns() // 1_000_000
        rows = [
            records.Record(at, now_ms, b"%d" % each, make_value(self.name, each)) for at, each in enumerate(numbers)
        ]
        fields: dict[str, Any] = {}
        if identity:
            sequence = identity.sequences.get(partition, 0)
            identity.sequences[partition] = sequence + len(numbers)
            fields = {**identity.fields, "base_sequence": sequence, "transactional": inside is not None}
        return Batch(partition, numbers, bytes(records.build_batch(rows, **fields)))

    def _history(self, batch: Batch) -> list[Event]:
        with self._ledger.lock:
            return self._ledger.writes[self.name][batch.numbers[0]].history()

    def _send(self, batches: Sequence[Batch]) -> dict[Batch, Failure]:
        """Pipeline Produce requests for all batches, and then read the responses. Return each failed batch's error."""
        results: dict[Batch, Failure | None] = {}
        try:
            for pending, part in self._start(batches):
                results |= self._results(pending, part)
        except Failure as failure:
            results = dict.fromkeys(batches, failure) | results
        return {batch: result for batch in batches if (result := results[batch])}

    def _send_and_cut(self, batches: Sequence[Batch]) -> None:
        """Simulate a lost connection: send the batches, read only some of the responses, and disconnect."""
        with suppress(Failure):
            requests = self._start(batches)
            for pending, part in requests[: self._random.randrange(len(requests))]:
                self._results(pending, part)
        self._connections.cut()

    def _start(self, batches: Sequence[Batch]) -> list[tuple[Pending, list[Batch]]]:
        """Send the batches in as few requests as possible. A request has at most one batch for each partition."""
        requests: list[tuple[int, list[Batch]]] = []
        for batch in batches:
            leader = self._connections.leader(batch.partition)
            last = next((part for broker, part in reversed(requests) if broker == leader), None)
            if last is None or any(each.partition == batch.partition for each in last):
                requests.append((leader, [batch]))
            else:
                last.append(batch)
        return [(self._request(leader, part), part) for leader, part in requests]

    def _request(self, leader: int, batches: Sequence[Batch]) -> Pending:
        rows = [{"index": batch.partition, "records": batch.data} for batch in batches]
        topic = {"name": self._topic.name, "topic_id": self._topic.topic_id, "partition_data": rows}
        return self._connections.send(
            leader, "Produce", self._produce_version,
            transactional_id=self._transactional_id, acks=self._acks, timeout_ms=30_000, topic_data=[topic],
        )  # fmt: skip

    def _results(self, pending: Pending, batches: Sequence[Batch]) -> dict[Batch, Failure | None]:
        response = self._connections.receive(pending)
        rows = {row.index: row for topic in response.responses for row in topic.partition_responses}
        results: dict[Batch, Failure | None] = dict.fromkeys(batches)
        for batch in batches:
            if (row := rows.get(batch.partition)) is None:
                raise self._connections.failure("Produce", None, f"got a response without partition {batch.partition}")
            if row.error_code not in _STORED:
                results[batch] = self._connections.failure("Produce", row.error_code)
                continue
            self._connections.working_apis.add("Produce")
            for at, number in enumerate(batch.numbers):
                offset = None if row.error_code or row.base_offset < 0 else row.base_offset + at
                self._ledger.acknowledge(self.name, number, batch.partition, offset)
        return results

    def _note_retry(self, batches: Collection[Batch], reason: str) -> None:
        for batch in batches:
            for number in batch.numbers:
                self._ledger.retry(self.name, number, reason)

    def _deliver(self, batches: Sequence[Batch]) -> None:
        """Send idempotent batches, retrying until all are acknowledged. Raises Failure on a fatal error or timeout."""
        left = list(batches)

        def attempt() -> None:
            failures = self._send(left)
            left[:] = failures
            # A partition's later batches are out of sequence if an earlier one has failed.
            first = {batch.partition: failure for batch, failure in reversed(failures.items())}
            for failure in sorted(first.values(), key=lambda each: each.is_retriable)[:1]:
                self._note_retry(left if failure.is_retriable else (), str(failure))
                raise failure

        self._connections.retrying(attempt)


class IdempotentProducer(Producer):
    """An idempotent producer that resends all its in-flight batches, and periodically takes a new producer id.

    `ids` is shared by all producers of a check. It collects the (producer id, epoch) pairs that the server has issued,
    to detect one that is issued twice. With `waits`, the producer waits for the server restart and then resends batches
    that were already acknowledged, as if the responses had been lost.
    """

    def __init__(
        self, scene: Scene, name: str, ids: dict[tuple[int, int], Event], *, is_old: bool = False, waits: bool = False
    ) -> None:
        super().__init__(scene, name, is_old=is_old)
        self._ids, self.holds_across_restart = ids, waits
        self._identity: Identity | None = None

    def round(self) -> None:
        if self._is_full():
            return
        identity, self._identity = self._identity or self._new_identity(), None
        is_waiting = self.holds_across_restart and self._schedule.is_restarting
        # Kafka accepts any sequence number from a new producer, so the first batch must not be overtaken. And after a
        # clean shutdown, Kafka remembers only the last batch.
        count = 1 if is_waiting or not identity.sequences else IN_FLIGHT_MAX
        began_s, batches = time.monotonic(), self._window(self.partitions, count, identity)
        try:
            self._write(batches, is_waiting=is_waiting)
        except Failure as failure:
            is_certain = (
                count == 1 and failure.code == errors.OUT_OF_ORDER_SEQUENCE_NUMBER
            ) or self._was_undisturbed_since(began_s)
            if is_certain and failure.code != errors.UNKNOWN_PRODUCER_ID:  # clients recover from that one
                size = f"{self.name} has {count} batches in flight for each partition"
                self._blame(failure, [*self._history(batches[0]), Event(began_s, size)])
            raise
        if self.holds_across_restart or self.rounds % 7 != 6:
            self._identity = identity

    def _write(self, batches: Sequence[Batch], *, is_waiting: bool) -> None:
        if is_waiting or self.rounds % 3 == 1:
            self._deliver(batches)
            if is_waiting:
                self._hold_until_restart()
            self._connections.cut()
            self._note_retry(batches, "it acted as if the response had been lost")
        elif self.rounds % 3 == 2:
            self._send_and_cut(batches)
            self._note_retry(batches, "it had cut the connection")
        self._deliver(batches)

    def finish(self) -> None:
        """Check that the server does not reuse producer ids after a restart.

        If a new id is slightly lower than the first id that this check got, the server's counter may have been reset.
        In that case, keep requesting ids to see whether that first id is issued again.
        """
        if self.holds_across_restart and self._schedule.has_restart and self._ids:
            first_id, began_s = next(iter(self._ids.copy()))[0], time.monotonic()
            for _ in range(_NEW_IDS_MAX):
                distance = first_id - self._new_identity().fields["producer_id"]
                if not 0 < distance < _NEW_IDS_MAX or self._schedule.is_overdue(began_s):
                    return

    def _new_identity(self) -> Identity:
        connections = self._connections
        fields: dict[str, Any] = {"transactional_id": None, "transaction_timeout_ms": 2**31 - 1}
        response = connections.retrying(lambda: connections.call(connections.leader(0), "InitProducerId", **fields))
        key = response.producer_id, response.producer_epoch
        given = now(f"{self.name} got producer id {key[0]} with epoch {key[1]}")
        if (earlier := self._ids.setdefault(key, given)) is not given:
            self._ledger.report(Kind.REUSED_PRODUCER_ID, lambda: [earlier, given])
        return Identity(*key)
