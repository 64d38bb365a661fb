"""Detects when a partition is writable, by sending single records with acks=all to the leader that a broker reports.

The probe uses raw requests, so a client library's backoff, queue and request timeout do not affect the result. The
workload separately measures how client libraries react to the loss of a leader.
"""

from __future__ import annotations

import itertools
import threading
import time
from collections.abc import Sequence

from compat.harness.cluster_view import view
from compat.harness.connection import Connection
from klamm.kproto.errors import ProtocolError
from klamm.kproto.record_encoding import Record
from klamm.kproto.records import build_batch

PAUSE_S = 0.025
TIMEOUT_S = 0.4


class WriteProbe(threading.Thread):
    """Writes to one partition all the time, and remembers when it could."""

    def __init__(self, bootstrap: str, topic: str, partition: int) -> None:
        super().__init__(name=f"probe-{topic}-{partition}", daemon=True)
        self.partition = partition
        self._servers = bootstrap.split(",")
        self._topic = topic
        self._client: Connection | None = None
        self._stopping = threading.Event()
        self._written: list[tuple[float, float]] = []
        self._lock = threading.Lock()

    def run(self) -> None:
        while not self._stopping.is_set():
            began = time.monotonic()
            if self._write():
                with self._lock:
                    self._written.append((began, time.monotonic()))
            self._stopping.wait(PAUSE_S)
        self._hang_up()

    def stop(self) -> None:
        self._stopping.set()
        self.join(30)

    def written_after(self, moment: float) -> float | None:
        """When the first write that began after `moment` was answered; None: not yet. Earlier ones are forgotten."""
        with self._lock:
            while self._written and self._written[0][0] < moment:
                del self._written[0]
            return self._written[0][1] if self._written else None

    def longest_pause_s(self, begin: float, end: float) -> float:
        """The longest time without an answered write between two moments."""
        with self._lock:
            answers = [begin, *(done for _, done in self._written if begin < done < end), end]
        return max(after - before for before, after in itertools.pairwise(answers))

    def _write(self) -> bool:
        try:
            if self._client is None and not self._connect():
                return False
            assert self._client is not None
            batch = build_batch([Record(0, time.time_ns() // 1_000_000, None, b"probe")])
            if self._client.produce(self._topic, batch, self.partition, 9, round(TIMEOUT_S * 1000)).error == "NONE":
                return True
        except (OSError, ProtocolError):
            pass
        self._hang_up()
        return False

    def _connect(self) -> bool:
        # The brokers take turns: the one asked first may be the one that is dead.
        self._servers.append(self._servers.pop(0))
        seen = view(self._servers, [self._topic], TIMEOUT_S)
        leader = next((p.leader_id for p in seen.partitions if p.number == self.partition), -1) if seen else -1
        if seen is None or leader not in seen.addresses:
            return False
        self._client = Connection(seen.addresses[leader], TIMEOUT_S)
        return True

    def _hang_up(self) -> None:
        if self._client is not None:
            self._client.close()
            self._client = None


class Probes:
    """A probe for each partition of a topic."""

    def __init__(self, bootstrap: str, topic: str, partitions: Sequence[int]) -> None:
        self._probes = [WriteProbe(bootstrap, topic, partition) for partition in partitions]

    def start(self) -> None:
        for probe in self._probes:
            probe.start()

    def stop(self) -> None:
        for probe in self._probes:
            probe.stop()

    def served_after(self, moment: float) -> float | None:
        """When every partition had taken a write that began after `moment`; None: not yet."""
        answered = [probe.written_after(moment) for probe in self._probes]
        return None if None in answered else max(one for one in answered if one is not None)

    def longest_pause_s(self, begin: float, end: float) -> float:
        return max(probe.longest_pause_s(begin, end) for probe in self._probes)
