"""The applications that keep running across a restart. Each has one client, and a topic of its own.

klamm's own client plays the other side: it writes what a consumer must read, and reads what a producer has stored. So a
library's producer and consumer get separate verdicts.
"""

from __future__ import annotations

import contextlib
import threading
import time
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Sequence

from compat.clients import scenario
from compat.clients.java.client import Client as JavaClient
from compat.clients.scenario import PARTITIONS, POLL_MS, Record
from compat.harness.connection import run_operation
from compat.harness.waiting import wait_until
from klamm.client.offsets import log_ranges
from klamm.client.operation import Operation
from klamm.client.producing import NewRecord, Producer
from klamm.client.reading import Reader
from klamm.client.routing import partitions_of

OK, STUCK, FAILS, LOSES, SKIPS, REPEATS = "ok", "stuck", "fails", "loses", "skips", "repeats"
"""The verdicts. A producer `loses` records that were acknowledged, and a consumer `skips` records that are stored."""

_TRANSACTION_ATTEMPTS = 3
_ERROR_PAUSE_S = 0.2


class Application(ABC):
    def __init__(self, topic: str, bootstrap: str) -> None:
        self.topic, self.bootstrap = topic, bootstrap
        self.last_error = ""
        """The last error that the client has raised, even if it has recovered since."""

    @abstractmethod
    def exchange(self, values: Sequence[bytes], timeout_s: float) -> str:
        """Send or receive `values`, which are spread over the partitions, and return the verdict.

        This may block for longer than `timeout_s` if the client does.
        """


class IdempotentProducer(Application):
    def __init__(
        self, client: scenario.Client, topic: str, bootstrap: str, transactional_id: str | None = None
    ) -> None:
        super().__init__(topic, bootstrap)
        self._producer = client.producer(
            bootstrap, compression="none", idempotent=True, transactional_id=transactional_id
        )

    def exchange(self, values: Sequence[bytes], timeout_s: float) -> str:
        try:
            self._send(values)
        except Exception as error:
            self.last_error = repr(error)
            return FAILS
        with contextlib.suppress(TimeoutError):  # a commit's markers are written after its response
            wait_until(lambda: set(values) <= set(self._stored()), timeout_s=5, pause_s=0.2)
        return _verdict(values, self._stored(), if_missing=LOSES)

    def _send(self, values: Sequence[bytes]) -> None:
        """Send `values` in batches of one record, so that the batches' sequence numbers are known."""
        for start in range(0, len(values), PARTITIONS):
            for index, value in enumerate(values[start : start + PARTITIONS]):
                self._producer.send(self.topic, Record(index, None, value, (), int(time.time() * 1000)))
            self._producer.flush()

    def _stored(self) -> list[bytes | None]:
        return run_operation(self.bootstrap, _read_committed(self.topic))


class TransactionalProducer(IdempotentProducer):
    """Aborts a failed transaction and tries again, as an application must. It never creates a new producer."""

    def __init__(self, client: scenario.Client, topic: str, bootstrap: str) -> None:
        super().__init__(client, topic, bootstrap, transactional_id=topic)

    def _send(self, values: Sequence[bytes]) -> None:
        failures = []
        for _ in range(_TRANSACTION_ATTEMPTS):
            try:
                self._producer.begin()
                super()._send(values)
                self._producer.end(commit=True)
                return
            except Exception as error:
                failures.append(error)
                self.last_error = repr(error)
            with contextlib.suppress(Exception):  # after a fatal error, the next attempt fails too
                self._producer.end(commit=False)
        raise failures[0]


class Consumer(Application):
    """Polls on a thread of its own, also after errors, and commits what it reads.

    `protocol` is the group's rebalance protocol. With None, the consumer assigns itself all partitions.
    """

    def __init__(self, client: scenario.Client, topic: str, bootstrap: str, protocol: str | None) -> None:
        super().__init__(topic, bootstrap)
        self._values: list[bytes | None] = []
        self._has_group = protocol is not None
        self._is_committed = True
        group = topic if self._has_group else None
        self._consumer: scenario.Consumer
        if isinstance(client, JavaClient):  # restore Java's default, with which it checks the cluster id
            self._consumer = client.consumer(
                bootstrap, group=group, protocol=protocol or "eager", metadata_recovery_strategy="rebootstrap"
            )
        else:
            self._consumer = client.consumer(bootstrap, group=group, protocol=protocol or "eager")
        if self._has_group:
            self._consumer.subscribe(topic)
        else:
            self._consumer.assign(topic)
        threading.Thread(target=self._poll, daemon=True).start()

    def _poll(self) -> None:
        while True:
            try:
                if fetched := self._consumer.poll(POLL_MS):
                    self._is_committed = not self._has_group
                    self._values += [each.record.value for each in fetched]
                if not self._is_committed:
                    self._is_committed = self._consumer.commit()
            except Exception as error:
                self.last_error = repr(error)
                time.sleep(_ERROR_PAUSE_S)

    def exchange(self, values: Sequence[bytes], timeout_s: float) -> str:
        run_operation(self.bootstrap, _write(self.topic, values))
        with contextlib.suppress(TimeoutError):
            wait_until(lambda: set(values) <= set(self._values) and self._is_committed, timeout_s=timeout_s)
        if set(values).isdisjoint(self._values):
            return STUCK
        return _verdict(values, self._values, if_missing=SKIPS)


def _write(topic: str, values: Sequence[bytes]) -> Operation[None]:
    """Write `values` to the partitions in turn."""
    producer = Producer(topic, 0)
    yield from producer.make_idempotent()
    records = [NewRecord(index % PARTITIONS, None, value) for index, value in enumerate(values)]
    for result in (yield from producer.produce(records, int(time.time() * 1000))):
        if isinstance(result, Exception):
            raise result


def _read_committed(topic: str) -> Operation[list[bytes | None]]:
    ranges = yield from log_ranges((yield from partitions_of([topic])), is_committed=True)
    ends = {partition: end for partition, (_, end) in ranges.items()}
    reader = Reader(dict.fromkeys(ends, 0), ends, is_committed=True)
    values: list[bytes | None] = []
    while not reader.is_done:
        values += [each.record.value for each in (yield from reader.read(POLL_MS))]
    return values


def _verdict(expected: Sequence[bytes], found: Sequence[bytes | None], *, if_missing: str) -> str:
    counts = Counter(found)
    if any(counts[value] == 0 for value in expected):
        return if_missing
    return REPEATS if any(counts[value] > 1 for value in expected) else OK
