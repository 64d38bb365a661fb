"""What the console asks of the cluster."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from klamm.console.batch_reader import batches, with_aborts
from klamm.console.errors import ConsoleError, check, from_kafka
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.fetch import FetchRequest
from klamm.kproto.messages.list_offsets import ListOffsetsRequest
from klamm.server.cluster_client import ClusterClient

if TYPE_CHECKING:
    from klamm.kproto.records import Batch
    from klamm.kproto.schema import Message
    from klamm.metadata.image.topics import TopicImage
    from klamm.runtime.steps import Work
    from klamm.server.broker import Broker

CLIENT_ID: Final = "klamm-console"
_TIMEOUT_MS: Final = 10_000
_READ_UNCOMMITTED, _READ_COMMITTED = 0, 1

Mark = dict[str, str]
"""The field in the row of a record whose transaction is not known to be committed; empty for other records."""
TopicIndex = tuple[str, int]
"""A topic and one of its partitions."""


class Fetched(NamedTuple):
    """Batches of a partition. `is_stable`: they are before its first open transaction."""

    data: bytes
    aborted_transactions: Iterable[Any]
    is_stable: bool

    def batches(self) -> Iterator[tuple[Batch, Mark]]:
        """Raises ConsoleError."""
        for batch, is_aborted in with_aborts(batches(self.data), self.aborted_transactions):
            is_pending = batch.is_transactional and not self.is_stable
            yield batch, {"transaction": "aborted" if is_aborted else "pending"} if is_aborted or is_pending else {}


class Found(NamedTuple):
    """The result of an offset look-up; both are -1 if there is none."""

    offset: int
    timestamp: int


class Cluster(ClusterClient):
    """Errors of Kafka become ConsoleErrors."""

    def __init__(self, broker: Broker) -> None:
        super().__init__(broker, CLIENT_ID, _TIMEOUT_MS)

    def topic(self, name: str) -> TopicImage:
        found = self.image.topics.by_name.get(name)
        if found is None:
            raise ConsoleError(404, f"there is no topic {name!r}")
        return found

    # -- requests

    def ask(self, broker_id: int, request: Message) -> Work[Any]:
        if broker_id < 0:
            raise ConsoleError(503, "the partition has no leader")
        try:
            return (yield from super().ask(broker_id, request))
        except KafkaError as error:
            raise from_kafka(error) from None

    def ask_controller(self, request: Message) -> Work[Any]:
        try:
            return (yield from super().ask_controller(request))
        except KafkaError as error:
            raise from_kafka(error) from None

    def coordinator(self, group_id: str) -> int:
        try:
            return super().coordinator(group_id)
        except KafkaError:
            raise ConsoleError(404, f"there is no group {group_id!r}") from None

    # -- offsets and records

    def offsets(self, partitions: Iterable[TopicIndex], timestamp: int) -> Work[dict[TopicIndex, Found]]:
        """Offsets by timestamp, or special ones. Partitions that cannot be read are missing."""
        by_leader: dict[int, dict[str, list[int]]] = {}
        topics = self.image.topics.by_name
        for name, index in partitions:
            if name in topics and index in topics[name].partitions:
                leader = topics[name].partitions[index].leader
                by_leader.setdefault(leader, {}).setdefault(name, []).append(index)
        found: dict[TopicIndex, Found] = {}
        for leader, named in by_leader.items():
            if leader < 0:
                continue
            try:
                response = yield from self.ask(leader, _offsets_request(named, timestamp))
            except ConsoleError:
                continue  # the others can still be shown
            for topic in response.topics:
                for row in topic.partitions:
                    if not row.error_code:
                        found[topic.name, row.partition_index] = Found(row.offset, row.timestamp)
                yield
        return found

    def fetch(self, topic: TopicImage, index: int, offset: int, max_bytes: int) -> Work[Fetched]:
        """Whole batches from the one with `offset` on, at least one; empty at the end."""
        data = yield from self._fetch(topic, index, offset, max_bytes, _READ_COMMITTED)
        is_stable = data is None or bool(data.records) or data.high_watermark <= offset
        if not is_stable:
            data = yield from self._fetch(topic, index, offset, max_bytes, _READ_UNCOMMITTED)
        if data is None:
            return Fetched(b"", (), is_stable)
        return Fetched(bytes(data.records or b""), data.aborted_transactions or (), is_stable)

    def _fetch(self, topic: TopicImage, index: int, offset: int, max_bytes: int, isolation_level: int) -> Work[Any]:
        """The partition in the response, if there is one."""
        partition = topic.partitions.get(index)
        if partition is None:
            raise ConsoleError(404, f"topic {topic.name} has no partition {index}")
        wanted = FetchRequest.FetchTopic.FetchPartition(
            partition=index, fetch_offset=offset, partition_max_bytes=max_bytes
        )
        requested = FetchRequest.FetchTopic(topic=topic.name, topic_id=topic.topic_id, partitions=[wanted])
        request = FetchRequest(
            max_wait_ms=0, min_bytes=0, max_bytes=max_bytes, isolation_level=isolation_level, topics=[requested]
        )
        response = yield from self.ask(partition.leader, request)
        check(response.error_code)
        if not response.responses:
            return None
        data = response.responses[0].partitions[0]
        if data.error_code == errors.OFFSET_OUT_OF_RANGE:
            return None  # retention has deleted it meanwhile
        check(data.error_code)
        return data


def _offsets_request(named: dict[str, list[int]], timestamp: int) -> ListOffsetsRequest:
    topic_class = ListOffsetsRequest.ListOffsetsTopic
    return ListOffsetsRequest(
        replica_id=-1,
        topics=[
            topic_class(
                name=name,
                partitions=[
                    topic_class.ListOffsetsPartition(partition_index=index, timestamp=timestamp) for index in indexes
                ],
            )
            for name, indexes in named.items()
        ],
    )
