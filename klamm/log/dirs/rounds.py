"""Periodic work on every log of a node, a few logs at a time, as there may be thousands."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator, Mapping
from typing import TYPE_CHECKING, Final

from klamm.kproto.errors import KafkaError
from klamm.runtime.steps import Lane

if TYPE_CHECKING:
    from klamm.log.dirs.compaction import Cleaner
    from klamm.log.disk.checkpoint import TopicPartition
    from klamm.log.partition.partition_log import PartitionLog
    from klamm.runtime.steps import Steps

_logger = logging.getLogger(__name__)

_LOGS_PER_STEP: Final = 8


class Rounds:
    """Periodic rounds over `logs`. A round is skipped if the last one of its kind still runs."""

    def __init__(self, logs: Mapping[TopicPartition, PartitionLog], steps: Steps) -> None:
        self._logs = logs
        self._lane = Lane(steps)
        self._running: set[str] = set()

    def close(self) -> None:
        """Cancel the running rounds."""
        self._lane.close()

    def check_retention(self, now_ms: int, cleaner: Cleaner | None) -> None:
        """Delete old segments, except in logs where the cleaner does so."""

        def work(log: PartitionLog) -> bool:
            if cleaner is not None and cleaner.does_retention_of(log):
                return False
            try:
                return log.delete_old_segments(now_ms) > 0
            except KafkaError as error:
                _logger.warning("%s-%d: %s", log.topic, log.partition, error.message)
                return False

        self._begin("retention", work)

    def remove_expired_producers(self, now_ms: int) -> None:
        self._begin(
            "producers", lambda log: log.producers.remove_expired(now_ms - log.log_dir.producer_id_expiration_ms)
        )

    def flush_due(self, now_ms: int) -> None:
        self._begin("flush", lambda log: log.flush_if_due(now_ms))

    def _begin(self, kind: str, work: Callable[[PartitionLog], bool | None]) -> None:
        """`work` returns True if there is more to do for the same log."""
        if kind not in self._running:
            self._running.add(kind)
            self._lane.do(self._round(kind, work))

    def _round(self, kind: str, work: Callable[[PartitionLog], bool | None]) -> Iterator[None]:
        try:
            for number, log in enumerate(list(self._logs.values())):
                if number and number % _LOGS_PER_STEP == 0:
                    yield None
                while self._is_served(log) and work(log):
                    yield None
        finally:
            self._running.discard(kind)

    def _is_served(self, log: PartitionLog) -> bool:
        return log.log_dir.failure is None and self._logs.get((log.topic, log.partition)) is log
