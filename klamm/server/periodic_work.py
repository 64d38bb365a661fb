"""Schedules periodic log maintenance: checkpoints, retention, flushes, producer expiry and restart preparation."""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from klamm.runtime.steps import Scope, Work
from klamm.server.service import Service
from klamm.system.descriptors import importing

if TYPE_CHECKING:
    from klamm.runtime.clock import Clock, Timer
    from klamm.server.broker import Broker
    from klamm.server.restart_preparation import RestartPreparation

log = logging.getLogger(__name__)

PREPARATION_INTERVAL_MS: Final = 1000
_DELAY: Final = "log.initial.task.delay.ms"
_NEVER_MS: Final = 1 << 53


class PeriodicWork(Service):
    """Runs the periodic log tasks at their configured intervals. It also runs on controllers, for the metadata log."""

    def __init__(self, broker: Broker) -> None:
        self._broker = broker
        self._timers: dict[str, Timer] = {}
        self._scope = Scope(broker.runtime.steps)
        self._preparation: RestartPreparation | None = None

    async def open(self) -> None:
        log_dirs, every = self._broker.log_dirs, self._every
        real, kafka = self._broker.clock, self._broker.kafka_clock
        every(real, "replica.high.watermark.checkpoint.interval.ms", log_dirs.checkpoint_high_watermarks)
        every(real, "log.flush.offset.checkpoint.interval.ms", log_dirs.checkpoint_recovery_points)
        every(real, "log.flush.start.offset.checkpoint.interval.ms", log_dirs.checkpoint_log_start_offsets)
        every(kafka, "log.retention.check.interval.ms", lambda: log_dirs.check_retention(kafka.time_ms()))
        every(kafka, "log.flush.scheduler.interval.ms", lambda: log_dirs.flush_due(kafka.time_ms()))
        every(kafka, "producer.id.expiration.check.interval.ms", lambda: expire_producers(self._broker))
        self._schedule_preparation()

    async def stop(self) -> None:
        self._scope.close()
        for timer in self._timers.values():
            timer.cancel()

    def _schedule_preparation(self) -> None:
        def begin() -> None:
            self._scope.begin(self._prepare_restart())

        self._timers["restart preparation"] = self._broker.clock.call_later(PREPARATION_INTERVAL_MS, begin)

    def _prepare_restart(self) -> Work[None]:
        broker = self._broker
        try:
            if self._preparation is None:
                with importing():
                    from klamm.server.restart_preparation import RestartPreparation

                self._preparation = RestartPreparation(broker.log_dirs)
            if not broker.config.is_set("metadata.log.max.record.bytes.between.snapshots"):
                broker.metadata.snapshots.write_early(broker.metadata.image)
            if broker.has_share_coordinator:
                yield from broker.share_coordinator.shorten_logs()
            yield from self._preparation.check()
        except Exception:
            log.exception("preparing the logs for a quick restart failed")
        self._schedule_preparation()

    def _every(self, clock: Clock, setting: str, work: Callable[[], None]) -> None:
        broker = self._broker
        interval_ms = broker.config.long(setting)

        def run() -> None:
            try:
                work()
            except Exception:
                log.exception("the periodic task for %s failed", setting)
            self._timers[setting] = clock.call_later(interval_ms, run)

        if interval_ms < _NEVER_MS:
            # Unless the initial delay is set explicitly, tasks with a short interval start sooner than in Kafka.
            first_ms = broker.config.long(_DELAY)
            if not broker.config.is_set(_DELAY):
                first_ms = min(first_ms, interval_ms)
            self._timers[setting] = clock.call_later(first_ms, run)


def expire_producers(broker: Broker) -> None:
    """Start removing expired producers from all logs."""
    expiration_ms = broker.settings.broker(broker.metadata.image, "producer.id.expiration.ms")
    assert isinstance(expiration_ms, int)  # the setting can change while the broker runs
    broker.log_dirs.set_producer_id_expiration(expiration_ms)
    broker.log_dirs.remove_expired_producers(broker.kafka_clock.time_ms())
