"""Helpers for the test cases named `everyday.*`, which behave like ordinary client applications.

These cases send only requests that real clients send, and retry transient errors as clients do. They accept whatever a
client accepts, such as any member id or any placement of transaction markers. They use no admin API except to create
topics. Most of the serious problems that the kit reports come from these cases (`compat/kit/findings/ordinary.py`).
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import wraps
from typing import Any

from compat.kit.differential.cases import CaseFunction, add_case
from compat.kit.differential.run import NotServed, Run, Show, Topic, batch, records_for
from compat.kit.guard.client import UnsuitableServer, error_codes
from compat.kit.guard.rules import Refused, api_of
from klamm.kproto import records
from klamm.kproto.messages.fetch import FetchRequest
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest
from klamm.kproto.messages.init_producer_id import InitProducerIdRequest
from klamm.kproto.messages.list_offsets import ListOffsetsRequest
from klamm.kproto.messages.metadata import MetadataRequest
from klamm.kproto.messages.offset_commit import OffsetCommitRequest
from klamm.kproto.messages.offset_fetch import OffsetFetchRequest
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.schema import Message

EARLIEST, LATEST = -2, -1
COMMITTED = 1
_FETCHES_MAX = 10
GROUP, TRANSACTION = 0, 1
_USUAL: Mapping[type[Message], int] = {
    FetchRequest: 11,
    ProduceRequest: 7,
    ListOffsetsRequest: 2,
    FindCoordinatorRequest: 1,
    OffsetFetchRequest: 5,
    InitProducerIdRequest: 1,
    OffsetCommitRequest: 5,
}
"""The default version of each API, for cases that use the API but do not test it.

Nearly every server supports these versions.
"""


class App:
    """A simulated application that uses one fixed version of each API.

    A case creates a new one for each combination of versions that it tests.
    """

    def __init__(self, run: Run, versions: Mapping[type[Message], int]) -> None:
        self.run, self.versions = run, {**_USUAL, **versions}
        run.client.retries = True

    def ask(self, cls: type[Message], note: str, **values: Any) -> Any:
        return self.run.ask(cls, self.versions[cls], note, **values)

    def quiet(self, cls: type[Message], **values: Any) -> Any:
        return self.run.quiet(cls, self.versions[cls], **values)

    def filled_topic(self) -> Topic:
        """Create a topic with two partitions of ten records each, so that a consumer has real offsets to commit."""
        topic = self.run.topic(2)
        for partition in range(2):
            self.quiet(ProduceRequest, **records_for(topic, batch(*[b"a"] * 10), partition))
        return topic

    def produce(self, note: str, topic: Topic, data: bytes, show: Show | None = None, **more: Any) -> Any:
        return self.ask(ProduceRequest, note, show=show, **records_for(topic, data, **more))

    def fetch(
        self, note: str, topic: Topic, offset: int = 0, partition: int = 0, limit: int = 1 << 20, **more: Any
    ) -> Any:
        return self.ask(FetchRequest, note, **_fetch_query(topic, offset, partition, limit), **more)

    def consume(self, topic: Topic, isolation_level: int = 0) -> tuple[int, list[tuple[str, str | None]]]:
        """Fetch until no more records come. Return the last error code, and the keys and values."""
        rows, offset = [], 0
        for _ in range(_FETCHES_MAX):
            answer = self.quiet(FetchRequest, isolation_level=isolation_level, **_fetch_query(topic, offset))
            partition = answer.responses[0].partitions[0]
            more, next_offset = _visible_records(partition, offset)
            rows += more
            if next_offset == offset:
                break
            offset = next_offset
        return partition.error_code, rows

    def read(self, note: str, topic: Topic, at_least: int, isolation_level: int = 0) -> None:
        """Wait until `at_least` records are readable from offset 0, and save their values for comparing the servers."""
        for _ in self.run.patient_attempts():
            code, rows = self.consume(topic, isolation_level)
            if len(rows) >= at_least:
                break
        field = "committedValues" if isolation_level else "consumedValues"
        values = [value and value[:20] for _, value in rows]
        self.run.record("Fetch", self.versions[FetchRequest], note, {"errorCode": code, field: values})

    def list_offset(self, note: str, topic: Topic, timestamp: int, isolation_level: int = 0) -> None:
        self.ask(ListOffsetsRequest, note, isolation_level=isolation_level, **_offset_query(topic, timestamp))

    def find_coordinator(self, kind: int, of: str) -> str:
        name = self.run.new_name(of)
        self.ask(FindCoordinatorRequest, f"the coordinator of a {of}", key_type=kind, key=name, coordinator_keys=[name])
        return name

    def commit(self, note: str, group: str, topic: Topic, offset: int, **more: Any) -> None:
        self.ask(OffsetCommitRequest, note, group_id=group, topics=offset_rows(topic, offset), **more)

    def committed(self, note: str, group: str, topic: Topic | None, **more: Any) -> None:
        old = topic and [{"name": topic.name, "partition_indexes": [0, 1]}]
        new = topic and [{"name": topic.name, "topic_id": topic.topic_id, "partition_indexes": [0, 1]}]
        self.ask(
            OffsetFetchRequest, note, group_id=group, topics=old, groups=[{"group_id": group, "topics": new}], **more
        )


def everyday(
    *apis: type[Message], highest: Mapping[Any, int] | None = None
) -> Callable[[Callable[[App], None]], CaseFunction]:
    """Return a decorator that registers a function as the test case `everyday.NAME`.

    The case calls the function repeatedly with different API versions, until it has covered every version of `apis`.
    Each call, or "round", has its own topic and group names, and an exception ends only that round. `highest` sets the
    maximum version for some APIs.
    """

    def register(function: Callable[[App], None]) -> CaseFunction:
        @wraps(function)
        def in_rounds(run: Run) -> None:
            versions = {api: run.versions(api, high=(highest or {}).get(api, 99)) for api in apis}
            if missing := [api_of(api) for api, each in versions.items() if not each or not run.advertises(api)]:
                raise NotServed(f"{missing[0]} is not advertised by both servers")
            rounds = max(map(len, versions.values()), default=1)
            for number in range(rounds):
                run.begin_round(number + 1)
                try:
                    function(App(run, {api: each[number * len(each) // rounds] for api, each in versions.items()}))
                except (NotServed, Refused, UnsuitableServer):
                    raise
                except Exception as error:
                    run.record_stop(error)
                run.close()

        add_case(f"everyday.{function.__name__}", in_rounds)
        return in_rounds

    return register


def _fetch_query(topic: Topic, offset: int, partition: int = 0, limit: int = 1 << 20) -> dict[str, Any]:
    row = {"partition": partition, "fetch_offset": offset, "partition_max_bytes": limit}
    topics = [{"topic": topic.name, "topic_id": topic.topic_id, "partitions": [row]}]
    return {"replica_id": -1, "max_wait_ms": 10, "min_bytes": 1, "max_bytes": 1 << 20, "topics": topics}


def _text(data: bytes | None) -> str | None:
    return None if data is None else bytes(data).decode(errors="replace")


def _visible_records(partition: Any, offset: int) -> tuple[list[tuple[str, str | None]], int]:
    """Return the keys and values that a consumer takes from a response, and its next fetch offset."""
    pending = sorted((row.first_offset, row.producer_id) for row in partition.aborted_transactions or ())
    aborted: set[int] = set()
    values = []
    for each in records.batches(partition.records or b""):
        while pending and pending[0][0] <= each.last_offset:
            aborted.add(pending.pop(0)[1])
        rows = [row for row in records.iter_records(each) if row.offset >= offset]
        if each.is_control:
            if any(records.control_type(row.key) == records.CONTROL_ABORT for row in rows):
                aborted.discard(each.producer_id)
        elif not (each.is_transactional and each.producer_id in aborted):
            values += [(_text(row.key) or "", _text(row.value)) for row in rows]
        offset = max(offset, each.next_offset)
    return values, offset


def _offset_query(topic: Topic, timestamp: int) -> dict[str, Any]:
    partitions = [{"partition_index": 0, "timestamp": timestamp}]
    return {"replica_id": -1, "topics": [{"name": topic.name, "partitions": partitions}]}


def offset_rows(topic: Topic, offset: int) -> list[dict[str, Any]]:
    row = {"partition_index": 0, "committed_offset": offset, "committed_metadata": f"at {offset}"}
    return [{"name": topic.name, "topic_id": topic.topic_id, "partitions": [row]}]


def leader_epoch(app: App, topic: Topic) -> int:
    """Return partition 0's leader epoch from Metadata, or -1 if the server has none.

    Like the Java client, this ignores the epochs before Metadata v9, which were unreliable.
    """
    if max(app.run.plan.sendable(MetadataRequest), default=0) < 9:
        return -1
    answer = app.run.quiet(MetadataRequest, 9, topics=[{"name": topic.name}], allow_auto_topic_creation=False)
    return next((row.leader_epoch for row in answer.topics[0].partitions if row.partition_index == 0), -1)


def any_error(answer: Any) -> dict[str, int]:
    """Reduce a response to one of its error codes, or to 0 if it has no error."""
    return {"errorCode": max(error_codes(answer), key=abs, default=0)}


def batch_epoch(app: App, topic: Topic) -> int:
    """Return the leader epoch of partition 0's first batch, which a consumer keeps with its position, or -1."""
    answer = app.quiet(FetchRequest, **_fetch_query(topic, 0))
    batches = records.batches(answer.responses[0].partitions[0].records or b"")
    return next((each.partition_leader_epoch for each in batches), -1)
