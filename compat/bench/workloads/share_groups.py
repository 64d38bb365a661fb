"""Share groups with 1 and 10 members that accept 500 records of 100 bytes at a time.

The members send the requests themselves: Java's share consumer costs more than either broker.
"""

from __future__ import annotations

import itertools
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any, Final

from compat.bench.side import Side
from compat.bench.subject import Figures, Length, Subject
from compat.harness.waiting import wait_until
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest, FindCoordinatorResponse
from klamm.kproto.messages.initialize_share_group_state import (
    InitializeShareGroupStateRequest,
    InitializeShareGroupStateResponse,
)
from klamm.kproto.messages.metadata import MetadataRequest, MetadataResponse
from klamm.kproto.messages.produce import ProduceRequest, ProduceResponse
from klamm.kproto.messages.share_fetch import ShareFetchRequest, ShareFetchResponse
from klamm.kproto.records import Record, build_batch
from klamm.kproto.uuids import uuid_text
from klamm.testing.wire import WireClient

MEMBERS: Final = (1, 10)
_BATCH: Final = 500
_ACCEPT: Final = 1

_Topic = ShareFetchRequest.FetchTopic
_Partition = _Topic.FetchPartition


class ShareGroups(Subject):
    name = "share-groups"

    def __init__(self) -> None:
        self._groups = itertools.count()

    def prepare(self, side: Side, length: Length) -> None:
        topic = side.state[self.name] = side.create()
        now_ms = int(time.time() * 1000)
        data = build_batch([Record(n, now_ms, None, b"x" * 100) for n in range(_BATCH)])
        row = ProduceRequest.TopicProduceData
        rows = [row(name=topic, partition_data=[row.PartitionProduceData(index=0, records=data)])]
        with WireClient(side.bootstrap) as wire:
            for _ in range(length.records // _BATCH):
                answer = wire.ask(ProduceRequest(acks=-1, timeout_ms=30000, topic_data=rows), 11, ProduceResponse)
                assert not answer.responses[0].partition_responses[0].error_code

    def measure(self, side: Side, length: Length) -> Figures:
        figures = {}
        for members in MEMBERS:
            group = f"bench-share-{next(self._groups)}"
            topic_id = _begin(side, side.state[self.name], group)
            used, began = side.cpu_s(), time.perf_counter()
            with ThreadPoolExecutor(members) as pool:
                read = list(pool.map(partial(_read, side.bootstrap, group, topic_id), range(members)))
            count, seconds = sum(count for count, _ in read), max(end for _, end in read) - began
            if count != length.records:
                raise RuntimeError(f"{side.name}: {members} members have got {count} of {length.records} records")
            figures[f"share_{members}_per_s"] = count / seconds
            figures[f"share_{members}_cpu_us"] = (side.cpu_s() - used) / count * 1e6
        return figures

    def clean(self, side: Side) -> None:
        side.delete(side.state[self.name])


def _begin(side: Side, topic: str, group: str) -> bytes:
    """Initialize a group that reads a topic from its begin. Returns the topic's id."""
    with WireClient(side.bootstrap) as wire:
        wanted = MetadataRequest.MetadataRequestTopic(name=topic)
        topic_id: bytes = wire.ask(MetadataRequest(topics=[wanted]), 12, MetadataResponse).topics[0].topic_id
        find = FindCoordinatorRequest(key_type=2, coordinator_keys=[f"{group}:{uuid_text(topic_id)}:0"])
        state = InitializeShareGroupStateRequest.InitializeStateData
        partitions = [state.PartitionData(partition=0, state_epoch=0, start_offset=0)]
        request = InitializeShareGroupStateRequest(
            group_id=group, topics=[state(topic_id=topic_id, partitions=partitions)]
        )

        def is_initialized() -> bool:
            if wire.ask(find, 6, FindCoordinatorResponse).coordinators[0].error_code:
                return False
            answer = wire.ask(request, 0, InitializeShareGroupStateResponse)
            return not answer.results[0].partitions[0].error_code

        wait_until(is_initialized, lambda: "no share coordinator")
        return topic_id


def _read(bootstrap: str, group: str, topic_id: bytes, number: int) -> tuple[int, float]:
    """One member: accepts what it has got with the next fetch, until nothing comes.

    Returns the number of records, and when the last ones came.
    """
    count, empty, end = 0, 0, 0.0
    accepted: list[Any] = []
    with WireClient(bootstrap) as wire:
        for epoch in itertools.count():
            row = _Partition(partition_index=0, acknowledgement_batches=accepted)
            request = ShareFetchRequest(
                group_id=group,
                member_id=f"member-{number}",
                share_session_epoch=epoch,
                max_wait_ms=50,
                min_bytes=1,
                max_records=_BATCH,
                batch_size=_BATCH,
                topics=[_Topic(topic_id=topic_id, partitions=[row])] if accepted or not epoch else [],
                forgotten_topics_data=[],
            )
            answer = wire.ask(request, 1, ShareFetchResponse)
            found = [r for topic in answer.responses for p in topic.partitions for r in p.acquired_records]
            accepted = [
                _Partition.AcknowledgementBatch(
                    first_offset=r.first_offset, last_offset=r.last_offset, acknowledge_types=[_ACCEPT]
                )
                for r in found
            ]
            count += sum(r.last_offset - r.first_offset + 1 for r in found)
            if found:
                empty, end = 0, time.perf_counter()
            elif empty == 2:
                return count, end
            else:
                empty += 1
    raise AssertionError
