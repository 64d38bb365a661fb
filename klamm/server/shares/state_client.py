"""A client for the share coordinators, which store the state of share partitions. Kafka calls this a persister.

A request can name any partitions of one group. It is split by coordinator, and retried for partitions whose coordinator
is unavailable.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any, Final, TypeAlias

from klamm.client.channel import response_class
from klamm.coordinators.runtime.partitioner import partition_for
from klamm.coordinators.shares import SHARE_STATE_TOPIC
from klamm.coordinators.shares.share_state import SharePartitionKey
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.runtime.reply import Reply, gather

if TYPE_CHECKING:
    from klamm.kproto.schema import Message
    from klamm.metadata.image.image import MetadataImage
    from klamm.runtime.clock import Clock
    from klamm.server.network.broker_channels import BrokerChannel, BrokerChannels

log = logging.getLogger(__name__)

_CLIENT_ID: Final = "klamm-node-share-state"
_RETRIED: Final = frozenset(
    {
        errors.COORDINATOR_LOAD_IN_PROGRESS,
        errors.COORDINATOR_NOT_AVAILABLE,
        errors.NETWORK_EXCEPTION,
        errors.NOT_COORDINATOR,
    }
)
RETRY_MS: Final = 20.0
"""The first retry backoff. It doubles with each attempt."""
ATTEMPTS: Final = 11
"""The maximum number of attempts for a request.

With backoff, they take about 20 seconds in total, whereas Kafka gives up after 31 seconds.
"""
ATTEMPTS_PER_CREATION: Final = 5
"""How many attempts a request makes before it tries again to create the missing share state topic.

Creation is not tried on every attempt, because each failure is logged and likely to recur.
"""

Rows: TypeAlias = Mapping[SharePartitionKey, Any]
"""The request or response struct of each partition."""


class ShareStateClient:
    """Sends requests to the share coordinators.

    The callback `image` returns the current metadata image, and the callback `create_topic` creates
    `__share_group_state`.
    """

    def __init__(
        self,
        channels: BrokerChannels,
        image: Callable[[], MetadataImage],
        create_topic: Callable[[], object],
        request_timeout_ms: float,
    ) -> None:
        self.channels, self._image, self._create_topic = channels, image, create_topic
        self._request_timeout_ms = request_timeout_ms
        self._open: dict[int, BrokerChannel] = {}
        self._is_closed = False

    @property
    def _clock(self) -> Clock:
        return self.channels.clock

    def send(self, request: Any, is_needed: Callable[[SharePartitionKey], bool] = lambda _: True) -> Reply[Any]:
        """Send a share state request (API keys 83 to 87). The response has a result for every partition.

        Partitions for which `is_needed` returns false are not retried.
        """
        call = _StateRequest(request, is_needed)
        self._attempt(call)
        return call.reply

    def close(self) -> None:
        """Close all channels at shutdown. Pending requests never get a response."""
        self._is_closed = True
        for channel in self._open.values():
            channel.close()

    def _attempt(self, call: _StateRequest) -> None:
        if self._is_closed:
            return
        by_broker: dict[int, list[SharePartitionKey]] = {}
        for key in call.missing:
            by_broker.setdefault(self._coordinator(key), []).append(key)
        if SHARE_STATE_TOPIC not in self._image().topics.by_name and not call.attempts % ATTEMPTS_PER_CREATION:
            self._create_topic()
        # This is the default, which the results from responding coordinators replace.
        call.fail(call.missing, errors.COORDINATOR_NOT_AVAILABLE)
        sent: list[Reply[None] | None] = [
            self._ask(call, broker_id, keys) for broker_id, keys in by_broker.items() if broker_id >= 0
        ]
        results = gather(sent)
        if isinstance(results, Reply):
            results.then(lambda _: self._attempted(call))
        else:
            self._attempted(call)

    def _coordinator(self, key: SharePartitionKey) -> int:
        """Return the id of the broker that coordinates a share partition, or -1 if there is none."""
        topic = self._image().topics.by_name.get(SHARE_STATE_TOPIC)
        if topic is None:
            return -1
        leader_id = topic.partitions[partition_for(key.text(), len(topic.partitions))].leader
        return -1 if leader_id < 0 or self.channels.endpoint(leader_id) is None else leader_id

    def _ask(self, call: _StateRequest, broker_id: int, keys: list[SharePartitionKey]) -> Reply[None]:
        """Send the partitions in `keys` to one coordinator.

        The reply resolves once their results are stored in `call`.
        """
        if broker_id not in self._open:
            self._open[broker_id] = self.channels.open(broker_id, _CLIENT_ID, self._request_timeout_ms)
        asked: Reply[None] = Reply()
        self._open[broker_id].send(call.part(keys)).then(partial(_respond, call, keys, asked))
        return asked

    def _attempted(self, call: _StateRequest) -> None:
        call.attempts += 1
        if call.missing and call.attempts < ATTEMPTS:
            self._clock.call_later(RETRY_MS * 2 ** (call.attempts - 1), partial(self._attempt, call))
        else:
            call.reply.resolve(call.response())


def _respond(
    call: _StateRequest, keys: list[SharePartitionKey], asked: Reply[None], result: Message | Exception
) -> None:
    if not isinstance(result, Exception):
        call.add(result)
    elif not isinstance(result, KafkaError):
        log.error("unexpected error of a share coordinator: %s", result, exc_info=result)
        call.fail(keys, errors.UNKNOWN_SERVER_ERROR)
    asked.resolve(None)


class _StateRequest:
    """One request, with the results so far."""

    def __init__(self, request: Any, is_needed: Callable[[SharePartitionKey], bool]) -> None:
        self._request, self._is_needed = request, is_needed
        self._rows: Rows = {
            SharePartitionKey(request.group_id, topic.topic_id, row.partition): row
            for topic in request.topics
            for row in topic.partitions
        }
        self._results: dict[SharePartitionKey, Any] = {}
        self._response: Any = response_class(request.__schema__.key)
        self.attempts = 0
        self.reply: Reply[Any] = Reply()

    @property
    def missing(self) -> list[SharePartitionKey]:
        """The partitions that still need a final result."""
        results = self._results
        return [
            key
            for key in self._rows
            if key not in results or (results[key].error_code in _RETRIED and self._is_needed(key))
        ]

    def part(self, keys: Iterable[SharePartitionKey]) -> Message:
        """Return a request for a subset of the partitions."""
        topic_class = type(self._request.topics[0])
        topics = [
            topic_class(topic_id=topic_id, partitions=rows)
            for topic_id, rows in _by_topic({key: self._rows[key] for key in keys}).items()
        ]
        request: Message = type(self._request)(group_id=self._request.group_id, topics=topics)
        return request

    def add(self, response: Any) -> None:
        for topic in response.results:
            for row in topic.partitions:
                self._results[SharePartitionKey(self._request.group_id, topic.topic_id, row.partition)] = row

    def fail(self, keys: Iterable[SharePartitionKey], code: int) -> None:
        """Set an error as the result of these partitions."""
        row_class = _struct_of(self._result_class, "partitions")
        for key in keys:
            self._results[key] = row_class(
                partition=key.partition, error_code=code, error_message=errors.info(code).message
            )

    @property
    def _result_class(self) -> Any:
        return _struct_of(self._response, "results")

    def response(self) -> Any:
        """Merge the coordinators' results into one response."""
        results = [
            self._result_class(topic_id=topic_id, partitions=rows)
            for topic_id, rows in _by_topic({key: self._results[key] for key in self._rows}).items()
        ]
        return self._response(results=results)


def _struct_of(cls: Any, name: str) -> Any:
    """Return the element class of the array field `name`."""
    return next(field.struct for field in cls.__schema__.fields if field.name == name)


def _by_topic(rows: Rows) -> dict[bytes, list[Any]]:
    topics: dict[bytes, list[Any]] = {}
    for key, row in rows.items():
        topics.setdefault(key.topic_id, []).append(row)
    return topics
