"""Gives a broker a share group that has acknowledged many records, one at a time."""

from __future__ import annotations

import time
from typing import Any, Final

from compat.harness.connection import GROUP, OF_GROUP, TIMEOUT_S, Connection, alter, create_topic, run_operation
from compat.harness.waiting import wait_until
from klamm.client.routing import find_topic
from klamm.kproto import errors
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.messages.share_acknowledge import ShareAcknowledgeRequest
from klamm.kproto.messages.share_fetch import ShareFetchRequest
from klamm.kproto.messages.share_group_heartbeat import ShareGroupHeartbeatRequest
from klamm.kproto.records import Record, build_batch
from klamm.kproto.uuids import uuid_text

NAME: Final = "queue"
"""The name of the topic and of the share group."""
PARTITIONS: Final = 20
_RECORDS_PER_BATCH: Final = 100
"""The records that each partition delivers at once. It is within the limit of records in flight."""
_MEMBER_ID: Final = uuid_text(b"m" * 16)
_ACCEPT: Final = 1
_GROUP_SETTINGS: Final = {
    "share.auto.offset.reset": "earliest",
    # Setting the interval, even to Kafka's default, stops klamm from delaying each heartbeat response for up to 5 s.
    "share.heartbeat.interval.ms": "5000",
}


class _Consumer:
    """The group's only member, with its share session."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._topic_id, _ = run_operation(connection.bootstrap, find_topic(NAME))
        self._member_epoch = 0
        self._session_epoch = 0
        self._assigned_count = 0
        wait_until(self._has_all_partitions, "an assignment", timeout_s=TIMEOUT_S)

    def _has_all_partitions(self) -> bool:
        response = self._heartbeat(self._member_epoch)
        self._member_epoch = response.member_epoch
        if response.assignment is not None:
            self._assigned_count = sum(len(topic.partitions) for topic in response.assignment.topic_partitions)
        return self._assigned_count == PARTITIONS

    def _heartbeat(self, epoch: int) -> Any:
        member = {"group_id": NAME, "member_id": _MEMBER_ID, "member_epoch": epoch, "subscribed_topic_names": [NAME]}
        response = self._connection.coordinated(OF_GROUP, NAME, ShareGroupHeartbeatRequest, 1, **member)
        assert not response.error_code, errors.name_of(response.error_code)
        return response

    def leave(self) -> None:
        self._heartbeat(-1)

    def consume(self, count: int) -> None:
        """Write `count` records to each partition, acquire them, and acknowledge one per partition at a time."""
        assert self._has_all_partitions()  # this heartbeat also keeps the member's session alive
        self._produce(count)
        acquired: dict[int, list[int]] = {index: [] for index in range(PARTITIONS)}

        def has_acquired_all() -> bool:
            for row in self._fetch():
                for run in row.acquired_records:
                    acquired[row.partition_index] += range(run.first_offset, run.last_offset + 1)
            return all(len(offsets) >= count for offsets in acquired.values())

        wait_until(has_acquired_all, "records for the share group", timeout_s=TIMEOUT_S)
        assert all(len(offsets) == count for offsets in acquired.values()), "acknowledged records have returned"
        for position in range(count):
            self._acknowledge({index: offsets[position] for index, offsets in acquired.items()})

    def _produce(self, count: int) -> None:
        now_ms = int(time.time() * 1000)
        batch = build_batch([Record(offset, now_ms, None, b"value") for offset in range(count)])
        rows = [{"index": index, "records": batch} for index in range(PARTITIONS)]
        topics = [{"name": NAME, "partition_data": rows}]
        response = self._connection.ask(ProduceRequest, 12, acks=-1, timeout_ms=30_000, topic_data=topics)
        assert not any(row.error_code for row in response.responses[0].partition_responses)

    def _fetch(self) -> list[Any]:
        rows = [{"partition_index": index, "acknowledgement_batches": []} for index in range(PARTITIONS)]
        limit = PARTITIONS * _RECORDS_PER_BATCH
        return self._ask_in_session(
            ShareFetchRequest,
            rows,
            max_wait_ms=100,
            min_bytes=1,
            max_records=limit,
            batch_size=limit,
            forgotten_topics_data=[],
        )

    def _acknowledge(self, offsets: dict[int, int]) -> None:
        rows = []
        for index, offset in offsets.items():
            batch = {"first_offset": offset, "last_offset": offset, "acknowledge_types": [_ACCEPT]}
            rows.append({"partition_index": index, "acknowledgement_batches": [batch]})
        for row in self._ask_in_session(ShareAcknowledgeRequest, rows):
            assert not row.error_code, errors.name_of(row.error_code)

    def _ask_in_session(self, request_class: Any, rows: list[dict[str, Any]], **values: Any) -> list[Any]:
        """Send a request about these partitions, and return the partitions of its response."""
        response = self._connection.ask(
            request_class,
            2,
            group_id=NAME,
            member_id=_MEMBER_ID,
            share_session_epoch=self._session_epoch,
            topics=[{"topic_id": self._topic_id, "partitions": rows}],
            **values,
        )
        assert not response.error_code, errors.name_of(response.error_code)
        self._session_epoch += 1
        return [row for topic in response.responses for row in topic.partitions]


def acknowledge_records(bootstrap: str, count: int) -> None:
    """Create the topic and the group, and acknowledge about `count` records, but at least one in each partition."""
    create_topic(bootstrap, NAME, PARTITIONS)
    alter(bootstrap, NAME, _GROUP_SETTINGS, GROUP)
    with Connection(bootstrap) as connection:
        consumer = _Consumer(connection)
        remaining = max(count // PARTITIONS, 1)
        while remaining > 0:
            consumer.consume(min(remaining, _RECORDS_PER_BATCH))
            remaining -= _RECORDS_PER_BATCH
        consumer.leave()


def use(bootstrap: str) -> None:
    """Return once the group has consumed one new record from each partition, and none of the old ones."""
    with Connection(bootstrap) as connection:
        consumer = _Consumer(connection)
        consumer.consume(1)
        consumer.leave()
