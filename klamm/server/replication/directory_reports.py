"""Reports to the controller which log directory holds each replica, and which directories have failed.

Reports are retried at the same intervals as in Kafka until the controller accepts them. The directories of several
replicas are reported in one request. If the report of a failed directory is not accepted within
`log.dir.failure.timeout.ms`, the broker stops.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Coroutine, Mapping
from typing import TYPE_CHECKING, Any, Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.uuids import uuid_text
from klamm.runtime.reply import Reply
from klamm.runtime.tasks import spawn
from klamm.system.descriptors import importing

if TYPE_CHECKING:
    from klamm.runtime.clock import Clock, Timer
    from klamm.server.broker_lifecycle import BrokerLifecycle
    from klamm.server.network.controller_channel import ControllerClient

_logger = logging.getLogger(__name__)

ASSIGNMENTS_PER_REQUEST_MAX: Final = 2250
_BATCHING_MS: Final = 100.0
_BACKOFF_MS_MAX: Final = 10_000.0

_DONE: Final = frozenset(
    {errors.NONE, errors.UNKNOWN_TOPIC_ID, errors.UNKNOWN_TOPIC_OR_PARTITION, errors.NOT_LEADER_OR_FOLLOWER}
)
"""The error codes after which an assignment is not retried, because it succeeded or the replica no longer exists."""


async def send_assignments(
    controller: ControllerClient, node_id: int, broker_epoch: int, assignments: Mapping[tuple[bytes, int], bytes]
) -> dict[tuple[bytes, int], bytes]:
    """Report the directory id of each (topic id, partition) to the controller.

    Return the assignments that have to be retried. Raises KafkaError.
    """
    with importing():
        from klamm.kproto.messages.assign_replicas_to_dirs import (
            AssignReplicasToDirsRequest,
            AssignReplicasToDirsResponse,
        )

    data = AssignReplicasToDirsRequest.DirectoryData
    directories: dict[bytes, dict[bytes, AssignReplicasToDirsRequest.DirectoryData.TopicData]] = {}
    for (topic_id, index), directory_id in assignments.items():
        topics = directories.setdefault(directory_id, {})
        topic = topics.setdefault(topic_id, data.TopicData(topic_id=topic_id, partitions=[]))
        topic.partitions.append(data.TopicData.PartitionData(partition_index=index))
    rows = [data(id=i, topics=list(topics.values())) for i, topics in directories.items()]
    request = AssignReplicasToDirsRequest(broker_id=node_id, broker_epoch=broker_epoch, directories=rows)
    response = await controller.send(request).future()
    assert isinstance(response, AssignReplicasToDirsResponse)
    if response.error_code != errors.NONE:
        raise KafkaError(response.error_code)
    failed = dict(assignments)
    for directory in response.directories:
        for assigned in directory.topics:
            for row in assigned.partitions:
                if row.error_code in _DONE:
                    failed.pop((assigned.topic_id, row.partition_index), None)
    return failed


class DirectoryReports:
    """Reports replica directories and failed directories to the controller.

    The callback `give_up(reason)` is called if a failed directory cannot be reported within `failure_timeout_ms`.
    """

    def __init__(
        self,
        controller: ControllerClient,
        lifecycle: BrokerLifecycle,
        clock: Clock,
        *,
        node_id: int,
        retry_ms: float,
        failure_timeout_ms: float,
        give_up: Callable[[str], None],
    ) -> None:
        self._controller = controller
        self._lifecycle = lifecycle
        self._clock = clock
        self._node_id = node_id
        self._retry_ms = retry_ms
        self._failure_timeout_ms = failure_timeout_ms
        self._give_up = give_up
        self._unassigned: dict[tuple[bytes, int], bytes] = {}
        """The directory ids still to be reported, by (topic id, partition)."""
        self._acceptances: dict[tuple[bytes, int], Reply[None]] = {}
        """A reply for each replica whose report is queued or in flight."""
        self._sending = asyncio.Lock()
        """Held while assignments are sent, so that an older report cannot overtake a newer one."""
        self._backoff_ms = _BATCHING_MS
        self._assign_timer: Timer | None = None
        self._unreported: dict[bytes, Timer] = {}
        """The failed directories still to be reported, each with the timer that calls `give_up`."""
        self._report_timer: Timer | None = None
        self._tasks: set[asyncio.Task[None]] = set()
        self._is_closed = False
        lifecycle.before_unfencing = self.assign_all

    def close(self) -> None:
        """Send no more reports."""
        self._is_closed = True
        for timer in (self._assign_timer, self._report_timer, *self._unreported.values()):
            if timer is not None:
                timer.cancel()
        for task in self._tasks:
            task.cancel()

    # -- directories of replicas --

    def assign(self, topic_id: bytes, index: int, directory_id: bytes) -> None:
        """Queue a report of a replica's directory.

        Call this if the metadata has a different directory for the replica.
        """
        self._unassigned[topic_id, index] = directory_id
        self._acceptances.setdefault((topic_id, index), Reply())
        self._schedule_assignments()

    def pending(self, topic_id: bytes, index: int) -> Reply[None] | None:
        """Return a reply that resolves when the controller has accepted the replica's reports, or None if it has."""
        return self._acceptances.get((topic_id, index))

    def _schedule_assignments(self) -> None:
        if self._assign_timer is None and self._unassigned and not self._is_closed:
            self._assign_timer = self._clock.call_later(self._backoff_ms, lambda: self._start(self.assign_all()))

    async def assign_all(self) -> None:
        """Send all queued assignments now, stopping early if the controller accepts no more of them.

        This must run before the broker is unfenced, because the controller elects leaders at that point, and skips
        replicas whose registered directory no longer exists.
        """
        async with self._sending:
            left = len(self._unassigned) + 1
            while 0 < len(self._unassigned) < left:
                left = len(self._unassigned)
                if self._assign_timer is not None:
                    self._assign_timer.cancel()
                await self._send_assignments()

    async def _send_assignments(self) -> None:
        keys = list(self._unassigned)[:ASSIGNMENTS_PER_REQUEST_MAX]
        sent = {key: self._unassigned.pop(key) for key in keys}
        failed = sent
        try:
            failed = await send_assignments(self._controller, self._node_id, self._lifecycle.broker_epoch, sent)
        except KafkaError as error:
            _logger.warning("cannot report the log directories of %d replicas: %s", len(sent), error)
        self._backoff_ms = min(self._backoff_ms * 2, _BACKOFF_MS_MAX) if failed else _BATCHING_MS
        self._unassigned = {**failed, **self._unassigned}
        self._assign_timer = None
        self._schedule_assignments()
        for key in sent:
            if key not in self._unassigned:
                self._acceptances.pop(key).resolve(None)

    # -- failed directories --

    def directory_failed(self, directory_id: bytes) -> None:
        """Report that a directory of this broker is offline."""
        reason = (
            f"the controller has not accepted the report of failed log directory {uuid_text(directory_id)} within "
            f"log.dir.failure.timeout.ms={self._failure_timeout_ms:.0f}"
        )
        is_reporting = bool(self._unreported)  # then `_report` goes on until this one is reported too
        self._unreported[directory_id] = self._clock.call_later(self._failure_timeout_ms, lambda: self._give_up(reason))
        if not is_reporting:
            self._start(self._report())

    async def _report(self) -> None:
        self._report_timer = None
        failed = list(self._unreported)
        if not failed or self._is_closed:
            return
        # Assignments go first. If the failed directory was the target of a move, the controller would otherwise take
        # the healthy replica offline, and not elect it again.
        queued = set(self._acceptances)
        await self.assign_all()
        try:
            if not queued.isdisjoint(self._acceptances):
                raise KafkaError(errors.REQUEST_TIMED_OUT, "the directories of replicas must be reported first")
            await self._lifecycle.report_offline(failed)
        except KafkaError as error:
            _logger.warning("cannot report failed log directories to the controller, retrying: %s", error)
            self._report_timer = self._clock.call_later(self._retry_ms, lambda: self._start(self._report()))
            return
        for directory_id in failed:
            self._unreported.pop(directory_id).cancel()
        if self._unreported:
            await self._report()

    def _start(self, work: Coroutine[Any, Any, None]) -> None:
        purpose = "report log directories to the controller"
        task = spawn(work, purpose, lambda error: self._give_up(f"cannot {purpose}: {error!r}"))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
