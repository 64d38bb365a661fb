"""Offsets of consumer groups: member epochs decide who may commit and fetch."""

from __future__ import annotations

import pytest

from klamm.coordinators.groups.offsets.group_offsets import OffsetReader
from klamm.coordinators.runtime.coordinator_record import Producer
from klamm.kproto import errors
from klamm.kproto.messages.offset_commit import OffsetCommitRequest
from klamm.runtime.steps import run_to_completion
from tests.coordinators.consumer.consumer_harness import Consumer, ConsumerHarness
from tests.coordinators.group_harness import result


@pytest.fixture
async def harness() -> ConsumerHarness:
    return ConsumerHarness(t=4, u=1)


def commit(member: Consumer, partition: int = 0, epoch: int | None = None, version: int = 9, topic: str = "t") -> int:
    harness = member.harness
    return harness.commit(
        member.group,
        5,
        topic,
        partition,
        member_id=member.id,
        generation_id_or_member_epoch=member.epoch if epoch is None else epoch,
        topic_id=harness.image.topics.by_name[topic].topic_id,
        version=version,
    )


async def test_commits(harness: ConsumerHarness) -> None:
    member = harness.consumer("a").join()
    assert commit(member) == 0
    assert commit(member, topic="u") == 0, "in its epoch a member may commit what it wants"
    assert commit(member, epoch=3) == errors.STALE_MEMBER_EPOCH
    assert commit(member, epoch=1) == errors.STALE_MEMBER_EPOCH
    assert commit(member, version=8) == errors.UNSUPPORTED_VERSION
    assert harness.commit("g", 5) == errors.UNKNOWN_MEMBER_ID
    member.leave()
    assert harness.commit("g", 6) == 0


async def test_an_earlier_epoch_is_valid_for_partitions_that_stayed(harness: ConsumerHarness) -> None:
    first, second = harness.consumer("a").join(), harness.consumer("b").join()
    harness.settle(first, second)
    stayed, moved = first.owned["t"][0], second.owned["t"][0]
    assert commit(first, stayed, epoch=2) == 0
    assert commit(first, moved, epoch=2) == errors.STALE_MEMBER_EPOCH
    assert commit(second, moved, epoch=2) == errors.STALE_MEMBER_EPOCH


async def test_commits_in_transactions(harness: ConsumerHarness) -> None:
    harness.consumer("a").join()
    row = OffsetCommitRequest.OffsetCommitRequestTopic
    partitions = [row.OffsetCommitRequestPartition(partition_index=0, committed_offset=5, committed_metadata="")]
    topics = [row(name="t", topic_id=harness.image.topics.by_name["t"].topic_id, partitions=partitions)]

    def commit(member_id: str, epoch: int, version: int = 6) -> int:
        request = OffsetCommitRequest(
            group_id="g", member_id=member_id, generation_id_or_member_epoch=epoch, topics=topics
        )
        prepared = run_to_completion(harness.coordinator.prepare_commit(request))
        response = result(harness.coordinator.commit_in_transaction(version, request, prepared, Producer(5, 0)))
        code: int = response.topics[0].partitions[0].error_code
        return code

    assert (commit("a", 2), commit("", -1)) == (0, 0), "old clients name no member"
    assert (commit("a", -1), commit("a", -1, version=5)) == (errors.STALE_MEMBER_EPOCH, errors.ILLEGAL_GENERATION)
    assert commit("x", 2) == errors.UNKNOWN_MEMBER_ID


async def test_fetches(harness: ConsumerHarness) -> None:
    member = harness.consumer("a").join()
    commit(member)
    for is_stable in (False, True):
        codes = [
            result(harness.coordinator.offsets(OffsetReader("g", member_id, epoch), None, is_stable)).error_code
            for member_id, epoch in ((None, -1), ("a", 2), ("a", 1), ("x", 2), ("", -1))
        ]
        assert codes == [0, 0, errors.STALE_MEMBER_EPOCH, errors.UNKNOWN_MEMBER_ID, errors.UNKNOWN_MEMBER_ID]


async def test_offsets_of_topics_that_are_read_are_kept(harness: ConsumerHarness) -> None:
    from klamm.kproto.messages.offset_delete import OffsetDeleteRequest as Request

    member = harness.consumer("a").join()
    for topic in ("t", "u"):
        commit(member, topic=topic)
    Topic = Request.OffsetDeleteRequestTopic
    topics = [Topic(name=name, partitions=[Topic.OffsetDeleteRequestPartition(partition_index=0)]) for name in "tu"]
    response = result(harness.coordinator.delete_offsets(Request(group_id="g", topics=topics)))
    assert [topic.partitions[0].error_code for topic in response.topics] == [errors.GROUP_SUBSCRIBED_TO_TOPIC, 0]
    assert harness.offsets("g") == {("t", 0): 5}
