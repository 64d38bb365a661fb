"""The workload with `log.flush.interval.messages=1`: everything acknowledged must survive every power cut.

This is the kill loop with power cuts instead of kills. It checks the records of idempotent producers, the committed
offsets of two groups, and continuously created topics. Segments are small, so that some cuts hit a segment roll.
"""

from __future__ import annotations

import threading
import time

from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from compat.chaos.load import BrokerLoad
from compat.chaos.loop import Row
from compat.chaos.read_back import TIMEOUT_S
from compat.chaos.workers import Worker
from compat.history.ledger import Ledger

SETTINGS = {"log.flush.interval.messages": "1"}
SEGMENT_BYTES = 65_536
TOPIC_CONFIG = {"internal.segment.bytes": str(SEGMENT_BYTES)}


class TopicMaker(Worker):
    """Makes one topic after another; those whose creation was answered must be there for ever."""

    PAUSE_S = 0.05

    def __init__(self, ledger: Ledger, bootstrap: str) -> None:
        super().__init__("topic-maker", ledger)
        self._admin = AdminClient({"bootstrap.servers": bootstrap, "reconnect.backoff.max.ms": 200, "log_level": 0})
        self._made: list[str] = []
        self._number = 0
        self._names = threading.Lock()

    def step(self) -> None:
        self._number += 1
        name = f"made-{self._number}"
        try:
            self._admin.create_topics([NewTopic(name, 1, 1)], request_timeout=2)[name].result(5)
        except KafkaException:
            return  # it may be there or not
        with self._names:
            self._made.append(name)
        self._stopping.wait(self.PAUSE_S)

    def finish(self) -> None:
        pass

    @property
    def made(self) -> list[str]:
        with self._names:
            return list(self._made)

    def check(self, promised: list[str]) -> None:
        deadline = time.monotonic() + TIMEOUT_S
        while True:
            try:
                there = set(self._admin.list_topics(timeout=5).topics)
                break
            except KafkaException:
                if time.monotonic() > deadline:
                    raise
        if lost := [name for name in promised if name not in there]:
            self.ledger.violate(f"{len(lost)} topics are lost whose creation was answered: {', '.join(lost[:5])}")


class SyncedLoad(BrokerLoad):
    """The load of the kill loop, and new topics."""

    def __init__(self, bootstrap: str, rate: int) -> None:
        # What has piled up while the broker was away comes in batches that are as large as they may be: for a segment.
        super().__init__(bootstrap, rate, TOPIC_CONFIG, {"batch.size": SEGMENT_BYTES // 2})
        self._topics = TopicMaker(self.ledger, bootstrap)
        self._promised_topics: list[str] = []
        self.producers.append(self._topics)

    def mark(self) -> None:
        super().mark()
        self._promised_topics = self._topics.made

    def check(self) -> Row:
        row = super().check()
        self._topics.check(self._promised_topics)
        return row

    def finish(self) -> Row:
        return super().finish() | {"topics_made": len(self._topics.made)}
