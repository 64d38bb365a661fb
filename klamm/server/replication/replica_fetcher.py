"""Fetches the partitions that one other broker leads, over one connection and with one request at a time.

The leader's fetch session remembers the partitions and their positions (KIP-227), so a request lists only what has
changed since the last request. `fetched_partition.py` applies the responses to the logs.
"""

from __future__ import annotations

import logging
from functools import partial
from typing import TYPE_CHECKING, Final, cast

from klamm.coordinators.shares import SHARE_STATE_TOPIC
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.api_versions import ApiVersionsRequest
from klamm.kproto.messages.fetch import FetchRequest, FetchResponse
from klamm.runtime.steps import Pace
from klamm.runtime.timers import Timers
from klamm.server.replication import following
from klamm.server.replication.fetched_partition import Data, FetchedPartition, Key, Position
from klamm.server.replication.following import ErrorAction, State
from klamm.server.replication.leader_offsets import LeaderOffsets
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Callable

    from klamm.kproto.schema import Message
    from klamm.runtime.clock import Timer
    from klamm.runtime.reply import Reply
    from klamm.runtime.steps import Scheduler, Work
    from klamm.server.network.broker_channels import BrokerChannels
    from klamm.server.quotas.replication_quota import ReplicationQuota
    from klamm.server.replication.followed_partition import FollowedPartition

log = logging.getLogger(__name__)

_PARTITIONS_PER_STEP: Final = 64
"""How many partitions of a response are applied in one step. Each may have to create a segment file."""
_THROTTLED_MS: Final = 100.0
_FIRST_RETRY_MS: Final = 10.0
_RETRY_MAX_MS: Final = 60_000.0
"""The maximum retry delay after repeated unexpected errors of a partition.

The first delay is `replica.fetch.backoff.ms`.
"""


class FetcherSettings(NamedTuple):
    """The `replica.*` settings of a broker, in Kafka's units, and `klamm.lenient`."""

    wait_max_ms: int = 500
    min_bytes: int = 1
    response_max_bytes: int = 10_485_760
    partition_max_bytes: int = 1_048_576
    backoff_ms: int = 1000
    socket_timeout_ms: int = 30_000
    is_lenient: bool = False


class FetcherDependencies(NamedTuple):
    """The dependencies that a fetcher gets from its broker."""

    node_id: int
    brokers: BrokerChannels
    steps: Scheduler
    settings: FetcherSettings
    broker_epoch: Callable[[], int]
    fetch_version: Callable[[], int]
    quota: ReplicationQuota
    read_done: Callable[[], None]
    """A callback that runs after each Fetch response. It wakes the requests that wait for the fetched records."""


class ReplicaFetcher:
    """Fetches partitions from broker `leader_id`. `index` is this fetcher's number among that leader's fetchers."""

    def __init__(self, dependencies: FetcherDependencies, leader_id: int, index: int) -> None:
        self._dependencies = dependencies
        self._leader_id = leader_id
        self._client_id = f"broker-{dependencies.node_id}-fetcher-{index}"
        self.requests = 0
        self._hurried_request = 0
        """The number of the last fetch that was asked to end early."""
        # A fetch session lasts as long as the connection.
        self._channel = dependencies.brokers.open(
            leader_id, self._client_id, dependencies.settings.socket_timeout_ms, is_negotiating=False
        )
        self._offsets = LeaderOffsets(dependencies.node_id, self._channel)
        self._partitions: dict[Key, FetchedPartition] = {}
        self._changed: dict[Key, FetchedPartition] = {}
        """The partitions whose current fetch position has not been sent to the leader's fetch session yet."""
        self._forgotten: dict[Key, None] = {}
        """Partitions to remove from the fetch session."""
        self._session_id = self._session_epoch = 0
        self._is_in_flight = self._is_applying = self._is_closed = False
        self._writes = 0
        self._delays: Timers[FetchedPartition, None] = Timers(dependencies.brokers.clock, self._end_delays)
        self._retry_timer: Timer | None = None

    # -- partitions --

    def __len__(self) -> int:
        return len(self._partitions)

    @property
    def followed(self) -> list[FollowedPartition]:
        return [fetched.partition for fetched in self._partitions.values()]

    def add(self, partition: FollowedPartition, failures: int = 0) -> None:
        """Start fetching `partition`. If it is already being fetched, start again in its current leader epoch."""
        fetched = FetchedPartition(partition, failures)
        self.remove(fetched.key)
        self._partitions[fetched.key] = fetched
        self._guarded(fetched, partial(self._start, fetched))
        self._end_waiting_fetch()
        self.wake()

    def _end_waiting_fetch(self) -> None:
        """Ask the leader to respond to the current fetch now, because only the next one can have a new partition.

        A lenient klamm ends a waiting fetch when any other request follows it. Other leaders respond later, in order.
        """
        if self._is_in_flight and self._dependencies.settings.is_lenient and self._hurried_request != self.requests:
            self._hurried_request = self.requests
            self._channel.send(ApiVersionsRequest(), 0)

    def _start(self, fetched: FetchedPartition) -> None:
        pending = fetched.pending()
        if pending is None:
            fetched.start()
            self._changed[fetched.key] = fetched
        else:
            fetched.pending_writes = 1
            pending.then(partial(self._start_again, fetched))

    def _start_again(self, fetched: FetchedPartition, error: Exception | None) -> None:
        """Resume fetching a partition, now that the write or fsync that it was waiting for has completed."""
        if self._partitions.get(fetched.key) is not fetched:
            return
        if error is None:
            self.add(fetched.partition, fetched.failures)
        else:
            fetched.pending_writes = 0
            self._failed(fetched, error)

    def remove(self, key: Key) -> None:
        """Stop fetching a partition."""
        fetched = self._partitions.pop(key, None)
        if fetched is not None:
            self._leave_session(fetched)

    def close(self) -> None:
        """Stop fetching."""
        self._is_closed = True
        self._partitions.clear()
        self._delays.close()
        if self._retry_timer is not None:
            self._retry_timer.cancel()
        self._channel.close()

    def _leave_session(self, fetched: FetchedPartition) -> None:
        self._changed.pop(fetched.key, None)
        if fetched.sent is not None:
            fetched.sent = None
            self._forgotten[fetched.key] = None

    # -- requests --

    def wake(self) -> None:
        """Send the next Fetch request, unless a request, a response, a write or a retry backoff is in progress."""
        if self._is_in_flight or self._is_applying or self._writes or self._is_closed or self._retry_timer is not None:
            return
        self._throttle()
        if not any(f.sent is not None for f in self._partitions.values()) and not self._changed:
            return
        self._send()

    def _send(self) -> None:
        dependencies, settings = self._dependencies, self._dependencies.settings
        is_full = self._session_id == 0
        topics: dict[bytes, FetchRequest.FetchTopic] = {}
        for key, fetched in (self._partitions if is_full else self._changed).items():
            if fetched.is_delayed or fetched.pending_writes or fetched.state.state is not State.FETCHING:
                continue
            fetched.sent = position = fetched.position
            topic_id, index = key
            topic = topics.get(topic_id)
            if topic is None:
                topic = topics[topic_id] = FetchRequest.FetchTopic(topic_id=topic_id, partitions=[])
            topic.partitions.append(_fetch_partition(index, position, settings.partition_max_bytes))
            self._forgotten.pop(key, None)
        if is_full and not topics:
            return
        forgotten: dict[bytes, list[int]] = {}
        if not is_full:
            for topic_id, index in self._forgotten:
                forgotten.setdefault(topic_id, []).append(index)
        self._changed.clear()
        self._forgotten.clear()
        request = FetchRequest(
            replica_state=FetchRequest.ReplicaState(
                replica_id=dependencies.node_id, replica_epoch=dependencies.broker_epoch()
            ),
            max_wait_ms=settings.wait_max_ms,
            min_bytes=settings.min_bytes,
            max_bytes=settings.response_max_bytes,
            session_id=self._session_id,
            session_epoch=self._session_epoch,
            topics=list(topics.values()),
            forgotten_topics_data=[
                FetchRequest.ForgottenTopic(topic_id=topic_id, partitions=indexes)
                for topic_id, indexes in forgotten.items()
            ],
        )
        self._is_in_flight = True
        self.requests += 1
        try:
            self._channel.send(request, dependencies.fetch_version()).then(self._received)
        except Exception as error:
            log.exception("%s: cannot send a fetch request to broker %d", self._client_id, self._leader_id)
            self._received(error)

    # -- responses --

    def _received(self, response: Message | Exception) -> None:
        self._is_in_flight = False
        if self._is_closed:
            return
        if isinstance(response, Exception):
            log.info("%s: fetch from broker %d failed: %s", self._client_id, self._leader_id, response)
            self._forget_session()
            self._retry()
            return
        response = cast(FetchResponse, response)
        if response.error_code:
            error_name = errors.name_of(response.error_code)
            log.info("%s: fetch from broker %d failed: %s", self._client_id, self._leader_id, error_name)
            self._forget_session()
            if response.error_code in errors.LOST_FETCH_SESSION:
                self.wake()
            else:
                self._retry()
            return
        self._session_id = response.session_id
        self._session_epoch = self._session_epoch % 0x7FFFFFFF + 1 if response.session_id else 0
        self._dependencies.steps.begin(self._apply_all(response))

    def _apply_all(self, response: FetchResponse) -> Work[None]:
        """Apply a response to the logs. The next request waits, because it must have all new fetch positions."""
        self._is_applying = True
        pace = Pace(_PARTITIONS_PER_STEP)
        for topic in response.responses:
            for data in topic.partitions:
                fetched = self._partitions.get((topic.topic_id, data.partition_index))
                # Without `sent`, the data is for a request from before the partition was removed and added again.
                if fetched is not None and fetched.sent is not None and not fetched.is_delayed:
                    self._guarded(fetched, partial(self._apply, fetched, data))
                if pace.is_over():
                    yield
        self._is_applying = False
        self._continue()

    def _continue(self) -> None:
        """Wake the requests that wait for the fetched records. An error in doing so does not stop the fetcher."""
        try:
            self._dependencies.read_done()
        finally:
            self.wake()

    def _forget_session(self) -> None:
        self._session_id = self._session_epoch = 0
        self._forgotten.clear()
        for key, fetched in self._partitions.items():
            fetched.sent = None
            self._changed[key] = fetched

    def _retry(self) -> None:
        if self._retry_timer is None:
            backoff_ms = self._dependencies.settings.backoff_ms
            self._retry_timer = self._dependencies.brokers.clock.call_later(backoff_ms, self._retry_now)

    def _retry_now(self) -> None:
        self._retry_timer = None
        self.wake()

    def _apply(self, fetched: FetchedPartition, data: Data) -> None:
        """Apply the response for one partition to its log."""
        if data.error_code:
            self._apply_error(fetched, data.error_code)
            return
        if data.diverging_epoch.epoch >= 0 or data.diverging_epoch.end_offset >= 0:
            fetched.truncate(data.diverging_epoch, data.log_start_offset)
            self._changed[fetched.key] = fetched
            return
        written: Reply[None] | None = None
        if data.records:
            quota, partition = self._dependencies.quota, fetched.partition
            if quota.is_throttled(partition.topic, partition.index):
                quota.record(len(data.records))
            written = fetched.append(data)
        if written is None:
            self._appended(fetched, data)
        else:
            self._wait_for(written, fetched, data)

    def _wait_for(self, written: Reply[None], fetched: FetchedPartition, data: Data) -> None:
        """Hold back the next request until a write has completed, because the write changes the fetch position."""
        fetched.pending_writes += 1
        self._writes += 1
        written.then(partial(self._written, fetched, data))

    def _written(self, fetched: FetchedPartition, data: Data, error: Exception | None) -> None:
        fetched.pending_writes -= 1
        self._writes -= 1
        if self._partitions.get(fetched.key) is fetched:
            if error is None:
                self._guarded(fetched, partial(self._appended, fetched, data))
            else:
                self._failed(fetched, error)
        if not self._writes and not self._is_closed:
            self._continue()

    def _appended(self, fetched: FetchedPartition, data: Data) -> None:
        plog = fetched.partition.log
        deletes_share_state = plog.log_start_offset < data.log_start_offset and plog.topic == SHARE_STATE_TOPIC
        if deletes_share_state and plog.synced_offset < plog.log_end_offset:
            # Later records have replaced the deleted ones. If they were not synced, a power cut could leave neither.
            self._wait_for(plog.flush(), fetched, data)
            return
        if fetched.appended(data):
            self._changed[fetched.key] = fetched
        if plog.synced_start_offset < plog.log_start_offset:
            self._wait_for(plog.sync_log_start(), fetched, data)

    def _apply_error(self, fetched: FetchedPartition, code: int) -> None:
        topic, index, sent = fetched.partition.topic, fetched.partition.index, fetched.sent
        sent_epoch = -1 if sent is None else sent.leader_epoch
        verdict = following.action_for_error(code, sent_epoch, fetched.state.leader_epoch)
        backoff_ms = self._refusal_backoff_ms(fetched)
        is_quick_retry = verdict is ErrorAction.RETRY_LATER and backoff_ms < self._dependencies.settings.backoff_ms
        level = logging.DEBUG if is_quick_retry else logging.INFO
        log.log(level, "%s: fetch of %s-%d failed: %s", self._client_id, topic, index, errors.name_of(code))
        if verdict is ErrorAction.FAIL:
            log.warning("stopped fetching %s-%d: its leader has a newer epoch than the metadata here", topic, index)
            fetched.state.state = State.FAILED
            self._leave_session(fetched)
        elif verdict is ErrorAction.RETRY_LATER:
            self._delay(fetched, backoff_ms)
            fetched.refusals += 1
        else:
            fetched.state.state = State.TRUNCATING
            self._leave_session(fetched)
            self._offsets.fetch(topic, index, fetched.state.leader_epoch, partial(self._restart, fetched))

    def _refusal_backoff_ms(self, fetched: FetchedPartition) -> float:
        """Return the delay after a refused fetch. The leader of a new partition is usually only a moment behind."""
        settings = self._dependencies.settings
        if not settings.is_lenient:
            return settings.backoff_ms
        return min(settings.backoff_ms, _FIRST_RETRY_MS * 2.0 ** min(fetched.refusals, 16))

    def _restart(self, fetched: FetchedPartition, offsets: tuple[int, int] | None) -> None:
        """Recover from an out-of-range offset. `offsets` is the leader's (start, end), or None if the lookup failed."""
        if self._partitions.get(fetched.key) is not fetched:
            return
        if offsets is None:
            self._delay(fetched, self._dependencies.settings.backoff_ms)
            return
        self._guarded(fetched, partial(self._restart_at, fetched, *offsets))
        self.wake()

    def _restart_at(self, fetched: FetchedPartition, leader_start: int, leader_end: int) -> None:
        fetched.restart(leader_start, leader_end)
        self._changed[fetched.key] = fetched

    # -- failures and delays of single partitions --

    def _guarded(self, fetched: FetchedPartition, work: Callable[[], None]) -> None:
        """Run `work` for one partition. An error delays only this partition."""
        try:
            work()
        except Exception as error:
            self._failed(fetched, error)

    def _failed(self, fetched: FetchedPartition, error: Exception) -> None:
        """Handle an unexpected error by scheduling a restart of the partition's fetching.

        The restart reads the fetch position from the log again, because the failed operation may be partly done.
        """
        name, delay_ms = (
            f"{fetched.partition.topic}-{fetched.partition.index}",
            float(self._dependencies.settings.backoff_ms),
        )
        if isinstance(error, KafkaError):
            # A torn batch may be complete in the next response. After a directory failure, new metadata stops the
            # fetch.
            log.warning("%s: cannot replicate %s: %s", self._client_id, name, error)
        else:
            delay_ms = min(delay_ms * 2.0 ** min(fetched.failures, 16), _RETRY_MAX_MS)
            log.error("%s: cannot replicate %s, retry in %.0f ms", self._client_id, name, delay_ms, exc_info=error)
        fetched.failures += 1
        self._delay(fetched, delay_ms)

    def _delay(self, fetched: FetchedPartition, delay_ms: float) -> None:
        self._leave_session(fetched)
        fetched.is_delayed = True
        self._delays.set(fetched, delay_ms, None)

    def _end_delays(self, first: FetchedPartition, _: None) -> None:
        for fetched in (first, *self._delays.take_due()):  # together, so that one request fetches them all
            if self._partitions.get(fetched.key) is not fetched:
                continue
            if fetched.failures or fetched.state.state is State.TRUNCATING:
                self.add(fetched.partition, fetched.failures)
            else:
                fetched.is_delayed = False
                self._changed[fetched.key] = fetched
                if fetched.refusals:
                    self._end_waiting_fetch()
        self.wake()

    def _throttle(self) -> None:
        """If `follower.replication.throttled.rate` is exceeded, delay the throttled replicas that are out of sync."""
        quota = self._dependencies.quota
        if quota.rate_max == float("inf") or not quota.is_exceeded():
            return
        for fetched in list(self._partitions.values()):
            if (
                not fetched.is_delayed
                and not fetched.state.is_in_sync
                and quota.is_throttled(fetched.partition.topic, fetched.partition.index)
            ):
                self._delay(fetched, _THROTTLED_MS)


def _fetch_partition(index: int, position: Position, max_bytes: int) -> FetchRequest.FetchTopic.FetchPartition:
    leader_epoch, fetch_offset, last_fetched_epoch, log_start_offset = position
    return FetchRequest.FetchTopic.FetchPartition(
        partition=index,
        current_leader_epoch=leader_epoch,
        fetch_offset=fetch_offset,
        last_fetched_epoch=last_fetched_epoch,
        log_start_offset=log_start_offset,
        partition_max_bytes=max_bytes,
    )
