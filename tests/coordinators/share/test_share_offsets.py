"""Start offsets and deletions of share groups, with a share coordinator that can fail."""

from __future__ import annotations

from klamm.kproto import errors
from tests.coordinators.share.share_group_harness import ShareGroupHarness

DAY_MS = 86_400_000


def codes(response: object) -> list[int]:
    return [row.error_code for topic in response.responses for row in topic.partitions]  # type: ignore[attr-defined]


async def test_offsets_of_a_new_group() -> None:
    harness = ShareGroupHarness(t=3)
    assert codes(harness.alter("g", "t", p0=5, p7=1)) == [errors.NONE, errors.UNKNOWN_TOPIC_OR_PARTITION]
    assert harness.initialized() == {"t": [0]}
    (row,) = harness.states.requests[0].topics[0].partitions
    assert (row.partition, row.start_offset) == (0, 5)
    harness.restart()
    assert harness.initialized() == {"t": [0]}


async def test_offsets_that_the_share_coordinator_refuses() -> None:
    harness = ShareGroupHarness(t=1)
    harness.states.code = errors.FENCED_STATE_EPOCH
    assert codes(harness.alter("g", "t", p0=5)) == [errors.FENCED_STATE_EPOCH]
    assert harness.initialized() == {}


async def test_members_keep_offsets_from_changes() -> None:
    harness = ShareGroupHarness(t=1)
    member = harness.sharer("a").join()
    assert harness.alter("g", "t", p0=5).error_code == errors.NON_EMPTY_GROUP
    assert harness.delete_offsets("g", "t").error_code == errors.NON_EMPTY_GROUP
    assert harness.delete_group() == errors.NON_EMPTY_GROUP
    member.leave()
    assert harness.delete_offsets("g", "t").error_code == errors.NONE
    assert harness.initialized() == {}


async def test_a_failed_deletion_can_be_repeated() -> None:
    harness = ShareGroupHarness(t=2)
    harness.alter("g", "t", p0=5, p1=6)
    harness.states.code = errors.COORDINATOR_NOT_AVAILABLE
    for _ in range(2):
        (topic,) = harness.delete_offsets("g", "t").responses
        assert (topic.topic_name, topic.error_code) == ("t", errors.COORDINATOR_NOT_AVAILABLE)
    harness.states.code = 0
    assert harness.delete_offsets("g", "t").responses[0].error_code == errors.NONE
    (topic,) = harness.delete_offsets("g", "t").responses
    assert topic.error_message == "There is no offset information to delete."
    assert [row.partition for row in harness.states.requests[-1].topics[0].partitions] == [0, 1]


async def test_the_state_is_deleted_before_the_group() -> None:
    harness = ShareGroupHarness(t=2)
    harness.sharer("a").join().leave()
    harness.states.code = errors.COORDINATOR_NOT_AVAILABLE
    assert harness.delete_group() == errors.COORDINATOR_NOT_AVAILABLE
    assert harness.described().error_code == errors.NONE
    harness.states.code = 0
    assert harness.delete_group() == errors.NONE
    assert harness.described().error_code == errors.GROUP_ID_NOT_FOUND
    harness.restart()
    assert harness.described().error_code == errors.GROUP_ID_NOT_FOUND
    assert harness.delete_offsets("g", "t").error_code == errors.GROUP_ID_NOT_FOUND


async def test_an_empty_group_stays() -> None:
    """Those of other types are deleted with their last offset."""
    harness = ShareGroupHarness(t=1)
    harness.alter("g", "t", p0=5)
    harness.advance(8 * DAY_MS)
    assert harness.initialized() == {"t": [0]}
