"""Handles cordoned and failed log directories on a running node, and reports both to the controller."""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from klamm.server.config.node_settings import cordoned_paths
from klamm.server.replication.directory_reports import DirectoryReports
from klamm.server.service import Service

if TYPE_CHECKING:
    from klamm.log.disk.log_dir import LogDir
    from klamm.log.partition.partition_log import PartitionLog
    from klamm.metadata.image.image import MetadataDelta, MetadataImage
    from klamm.runtime.clock import Timer
    from klamm.server.broker import Broker

log = logging.getLogger(__name__)

_CHECKPOINT_MS: Final = 100.0
"""The delay between creating a partition and writing a checkpoint that lists it.

At startup, the checkpoint is used to detect missing partition directories.
"""


class LogDirectories(Service):
    """The service that watches the log directories. It calls `fail(reason)` if a failure is fatal for the node."""

    def __init__(self, broker: Broker, fail: Callable[[str], None]) -> None:
        self._broker = broker
        self._fail = fail
        self._reports: DirectoryReports | None = None
        self._checkpoint_timer: Timer | None = None
        broker.log_dirs.on_offline = self._offline

    async def start(self, image: MetadataImage) -> None:
        broker, config = self._broker, self._broker.config
        if broker.lifecycle is None:
            return
        self._reports = DirectoryReports(
            broker.controller,
            broker.lifecycle,
            broker.clock,
            node_id=broker.node_id,
            retry_ms=config.int("broker.heartbeat.interval.ms"),
            failure_timeout_ms=config.long("log.dir.failure.timeout.ms"),
            give_up=self._fail,
        )
        broker.replicas.report_directory = self._reports.assign
        broker.log_dirs.pending_report = self._reports.pending
        self._cordon(image)

    def on_image(self, delta: MetadataDelta, image: MetadataImage) -> None:
        if delta.changes_broker_configs:
            self._cordon(image)
        if delta.topics is not None and self._reports is not None and self._checkpoint_timer is None:
            topics = delta.topics.changed_topics.values()
            if any(index not in topic.image.partitions for topic in topics for index in topic.partition_changes):
                self._checkpoint_timer = self._broker.clock.call_later(_CHECKPOINT_MS, self._checkpoint)

    def _checkpoint(self) -> None:
        self._checkpoint_timer = None
        self._broker.log_dirs.checkpoint_high_watermarks()

    async def stop(self) -> None:
        if self._checkpoint_timer is not None:
            self._checkpoint_timer.cancel()
        if self._reports is not None:
            self._reports.close()

    def _cordon(self, image: MetadataImage) -> None:
        """Apply `cordoned.log.dirs`."""
        broker = self._broker
        paths = cordoned_paths(broker.settings, image, broker.config.log_dirs)
        if paths != broker.log_dirs.cordoned:
            broker.log_dirs.cordoned = paths
            if broker.lifecycle is not None:
                broker.lifecycle.send_heartbeat_now()

    def _offline(self, directory: LogDir, directory_id: bytes | None, logs: list[PartitionLog]) -> None:
        """Handle a failed log directory.

        The node keeps running, unless the directory was its last working directory or held the metadata log.
        """
        log_dirs = self._broker.log_dirs
        metadata_log = log_dirs.metadata_log
        if metadata_log is not None and metadata_log.log_dir is directory:
            self._fail(f"the directory of the metadata log, {directory.path}, has failed: {directory.reason}")
        elif not log_dirs.online:
            self._fail(f"all log directories have failed, most recently {directory.path}: {directory.reason}")
        elif self._reports is not None:
            log.warning("%d partitions in %s are offline until this node restarts", len(logs), directory.path)
            self._broker.replicas.on_directory_offline(logs)
            if directory_id is not None:
                self._reports.directory_failed(directory_id)
