"""Creates the internal topics of streams applications, and remembers the reasons for failed creations."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from klamm.kproto import errors
from klamm.kproto.formats.streams_group_records import TopicInfo
from klamm.kproto.messages.create_topics import CreateTopicsRequest, CreateTopicsResponse
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.kproto.schema import Message
    from klamm.runtime.clock import Clock
    from klamm.server.network.controller_channel import ControllerChannel

log = logging.getLogger(__name__)

_Creatable = CreateTopicsRequest.CreatableTopic


class _Failure(NamedTuple):
    until_ms: int
    reason: str


class StreamsTopics:
    """Creates the internal topics of streams applications in the background.

    If a creation fails, it is retried with each member heartbeat.
    """

    def __init__(self, controller: ControllerChannel, clock: Clock) -> None:
        self._controller, self._clock = controller, clock
        self._creating: set[str] = set()
        """The names of topics whose creation request is in flight."""
        self._failures: dict[str, _Failure] = {}
        """Recent failures by topic name."""

    def create(self, topics: Iterable[TopicInfo], keep_ms: int) -> None:
        """Request the creation of topics. If it fails, the reason is remembered for `keep_ms`."""
        requested = [topic for topic in topics if topic.name not in self._creating]
        if not requested:
            return
        names = [topic.name for topic in requested]
        self._creating.update(names)
        request = CreateTopicsRequest(topics=[_creatable(topic) for topic in requested], timeout_ms=30000)
        self._controller.send(request).then(lambda result: self._created(names, result, keep_ms))

    def failures(self, names: Iterable[str]) -> dict[str, str]:
        """Return the failure reason, by name, for each topic in `names` whose creation failed recently."""
        now_ms = self._clock.time_ms()
        self._failures = {name: failure for name, failure in self._failures.items() if failure.until_ms > now_ms}
        return {name: self._failures[name].reason for name in names if name in self._failures}

    def forget_failures(self) -> None:
        self._failures.clear()

    def _created(self, names: Sequence[str], result: Message | Exception, keep_ms: int) -> None:
        self._creating.difference_update(names)
        until_ms = self._clock.time_ms() + keep_ms
        if isinstance(result, Exception):
            log.warning("no response to the creation of %s: %s", ", ".join(names[:10]), result)
            return
        assert isinstance(result, CreateTopicsResponse)
        for topic in result.topics:
            _, previous_reason = self._failures.pop(topic.name, (0, ""))
            if topic.error_code not in (errors.NONE, errors.TOPIC_ALREADY_EXISTS):
                reason = topic.error_message or errors.info(topic.error_code).message
                self._failures[topic.name] = _Failure(until_ms, reason)
                if reason != previous_reason:  # log it only once, because every heartbeat retries
                    log.warning("cannot create topic %s of a streams application: %s", topic.name, reason)


def _creatable(topic: TopicInfo) -> _Creatable:
    return _Creatable(
        name=topic.name,
        num_partitions=topic.partitions,
        replication_factor=topic.replication_factor or -1,
        assignments=[],
        configs=[
            _Creatable.CreatableTopicConfig(name=config.key, value=config.value) for config in topic.topic_configs
        ],
    )
