"""Delayed Produce responses, which wait for disk writes and followers or time out, like Kafka's DelayedProduce."""

from __future__ import annotations

import logging
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.produce import ProduceResponse
from klamm.kproto.record_encoding import CorruptBatch
from klamm.log.partition.record_checks import DecompressedBatchTooLarge, InvalidRecords
from klamm.log.partition.validation import NotOneBatch
from klamm.runtime.reply import Reply
from klamm.server.replication.transaction_verification import NotVerified
from klamm.system.collector import without_frames

if TYPE_CHECKING:
    from klamm.kproto.schema import Message
    from klamm.log.partition.partition_log import Appended
    from klamm.runtime.clock import Clock, Timer
    from klamm.server.replication.partition import Partition

log = logging.getLogger(__name__)

Result = ProduceResponse.TopicProduceResponse.PartitionProduceResponse
Ends = list[tuple["Partition", int]]
"""The partition and the end offset (the last offset plus one) of each batch of a request."""

_BEFORE_THE_LOG: Final = frozenset(
    {
        errors.INVALID_REQUIRED_ACKS,
        errors.NOT_LEADER_OR_FOLLOWER,
        errors.MESSAGE_TOO_LARGE,
        errors.RECORD_LIST_TOO_LARGE,
        errors.CORRUPT_MESSAGE,
        errors.NOT_ENOUGH_REPLICAS,
        errors.KAFKA_STORAGE_ERROR,
        errors.INVALID_TOPIC_EXCEPTION,
    }
)
"""The errors that occur before a batch reaches the log. As in Kafka, their response has no log start offset."""


_ORDINARY: Final = frozenset(
    {
        errors.NOT_LEADER_OR_FOLLOWER,
        errors.MESSAGE_TOO_LARGE,
        errors.RECORD_LIST_TOO_LARGE,
        errors.CORRUPT_MESSAGE,
        errors.KAFKA_STORAGE_ERROR,
    }
)
"""Errors that Kafka's metric for failed requests does not count."""
_AFTER_ADVANCE: Final = (
    "The control advance does not move the broker's clock. If the test has moved the producer's clock ahead, "
    "start the cluster with log.message.timestamp.type=LogAppendTime"
)


def refuse(result: Result, error: KafkaError, partition: Partition | None) -> None:
    """Set a partition's error in the response, as Kafka does.

    Only errors about invalid records or bytes get an error message, and only errors from the log get a log start
    offset.
    """
    result.error_code = error.code
    if partition is not None and error.code not in _ORDINARY:
        partition.failed_append_count += 1
    has_reached_log = error.code not in _BEFORE_THE_LOG and not isinstance(error, NotOneBatch | NotVerified)
    if partition is not None and has_reached_log:
        result.log_start_offset = partition.log.log_start_offset
    if isinstance(error, NotVerified):
        result.error_message = error.client_message
    elif isinstance(error, DecompressedBatchTooLarge) or (isinstance(error, CorruptBatch) and error.stage == "batches"):
        result.error_message = error.message
    elif isinstance(error, InvalidRecords) and partition is not None:
        result.error_message, rows = error.in_response(f"{partition.topic}-{partition.index}")
        if error.code == errors.INVALID_TIMESTAMP and partition.log.log_dir.ages.advances.times_ms:
            result.error_message += f". {_AFTER_ADVANCE}"
            # librdkafka does not show a response's message, but a failed test's report shows warnings.
            log.warning("a record for %s has an invalid timestamp. %s", partition.topic, _AFTER_ADVANCE)
        result.record_errors = [
            Result.BatchIndexAndErrorMessage(batch_index=index, batch_index_error_message=message)
            for index, message in rows
        ]


def accept(result: Result, appended: Appended) -> None:
    result.base_offset = appended.base_offset
    result.log_append_time_ms = appended.log_append_time_ms
    result.log_start_offset = appended.log_start_offset


def must_wait(partition: Partition, appended: Appended, acks: int) -> bool:
    """Return whether the response has to wait for a write or for followers."""
    return appended.written is not None or (acks == -1 and partition.replication is not None)


class PendingProduce:
    """A Produce request whose response is delayed until all its partitions have a result.

    The callback `respond()` then returns the response or raises. The callback `wake()` wakes the fetches that wait for
    the appended records. It is needed for appends that finish late, because fetches are normally woken right after the
    requests from a socket read have been served.
    """

    __slots__ = (
        "_acks",
        "_clock",
        "_incomplete",
        "_needs_followers",
        "_respond",
        "_timeout_ms",
        "_timer",
        "_unappended",
        "_wake",
        "reply",
    )

    def __init__(self, acks: int, respond: Callable[[], Message | None], wake: Callable[[], None]) -> None:
        self.reply: Reply[Message | None] = Reply()
        self._acks = acks
        self._respond = respond
        self._wake = wake
        self._incomplete: dict[int, Result] = {}
        """The results that are still waiting, keyed by `id(result)`."""
        self._unappended = 0
        self._clock: Clock | None = None
        """The clock, or None until `begin` is called."""
        self._timeout_ms = 0
        self._timer: Timer | None = None
        self._needs_followers = False

    def add(self, result: Result, partition: Partition, appended: Appended | Reply[Appended]) -> None:
        """Add a partition's result, which completes once the batch is appended, written and replicated."""
        self._incomplete[id(result)] = result
        if isinstance(appended, Reply):
            self._unappended += 1
            appended.then(partial(self._appended, result, partition))
        else:
            self._await(result, partition, appended)

    def begin(self, clock: Clock, timeout_ms: int) -> Reply[Message | None]:
        """Start waiting for the results. Call this after all results have been added.

        Batches that are not replicated within `timeout_ms` get REQUEST_TIMED_OUT.
        """
        self._clock, self._timeout_ms = clock, max(timeout_ms, 0)
        self._continue()
        return self.reply

    def _continue(self) -> None:
        """Respond if all results are complete.

        Otherwise start the timeout, but as in Kafka only once all batches have been appended.
        """
        if self._clock is None:
            return
        if not self._incomplete:
            if self._timer is not None:
                self._timer.cancel()
            self._finish()
        elif self._needs_followers and not self._unappended and self._timer is None:
            self._timer = self._clock.call_later(self._timeout_ms, self._expire)

    def _appended(self, result: Result, partition: Partition, appended: Appended | Exception) -> None:
        self._unappended -= 1
        if isinstance(appended, Exception):
            if isinstance(appended, KafkaError):
                refuse(result, appended, partition)
            else:
                self.reply.resolve(appended)
            self._complete(result, result.error_code)
            return
        accept(result, appended)
        self._await(result, partition, appended)
        self._wake()
        if self._incomplete:
            self._continue()

    def _await(self, result: Result, partition: Partition, appended: Appended) -> None:
        if self._acks == -1 and partition.replication is not None:
            self._needs_followers = True
        if appended.written is None:
            self._replicate(result, partition, appended)
        else:
            appended.written.then(partial(self._written, result, partition, appended))

    def _written(self, result: Result, partition: Partition, appended: Appended, error: Exception | None) -> None:
        if error is None:
            self._replicate(result, partition, appended)
            self._wake()
            return
        if isinstance(error, KafkaError):
            result.error_code, result.base_offset = error.code, -1
        elif isinstance(error, Exception):
            self.reply.resolve(without_frames(error))
        self._complete(result, result.error_code)

    def _replicate(self, result: Result, partition: Partition, appended: Appended) -> None:
        if self._acks == -1 and partition.replication is not None:
            partition.when_replicated(appended.last_offset + 1, partial(self._complete, result))
        else:
            self._complete(result, errors.NONE)

    def _complete(self, result: Result, code: int) -> None:
        if self._incomplete.pop(id(result), None) is None:
            return
        result.error_code = code
        self._continue()

    def _expire(self) -> None:
        for result in self._incomplete.values():
            result.error_code = errors.REQUEST_TIMED_OUT
        self._incomplete.clear()
        self._finish()

    def _finish(self) -> None:
        try:
            self.reply.resolve(self._respond())
        except Exception as error:
            self.reply.resolve(without_frames(error))


class FollowerWait(Reply[list[int]]):
    """Waits until the followers have the batches of an acks=all request, and resolves with their error codes.

    Native code uses it in place of `PendingProduce`, because the batches are written and the response is encoded.
    A batch that is not replicated within `timeout_ms` gets REQUEST_TIMED_OUT.
    """

    __slots__ = ("_codes", "_missing", "_timer")

    def __init__(self, ends: Ends, clock: Clock, timeout_ms: int) -> None:
        Reply.__init__(self)
        self._missing = len(ends)
        self._codes = [errors.REQUEST_TIMED_OUT] * self._missing
        self._timer: Timer | None = None
        for position, (partition, end_offset) in enumerate(ends):
            if partition.replication is None:
                self._complete(position, errors.NONE)
            else:
                partition.when_replicated(end_offset, partial(self._complete, position))
        if self._missing:
            self._timer = clock.call_later(timeout_ms if timeout_ms > 0 else 0, self._expire)

    def _complete(self, position: int, code: int) -> None:
        self._codes[position] = code
        self._missing -= 1
        if not self._missing:
            if self._timer is not None:
                self._timer.cancel()
            self.resolve(self._codes)

    def _expire(self) -> None:
        self._timer = None
        self.resolve(self._codes.copy())
