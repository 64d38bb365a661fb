"""Start offsets and deletions of share groups, with a share coordinator that can fail."""

from __future__ import annotations

from klamm.kproto import errors
from tests.coordinators.share.share_group_harness import ShareGroupHarness

DAY_MS = 86_400_000


def codes(response: object) -> list[int]:
    return [row.error_code for topic in response.responses for row in topic.partitions]  # type: ignore[attr-defined]


async def test_offsets_of_a_new_group() -> None:
    lab = ShareGroupHarness(t=3)
    assert codes(lab.alter("g", "t", p0=5, p7=1)) == [errors.NONE, errors.UNKNOWN_TOPIC_OR_PARTITION]
    assert lab.initialized() == {"t": [0]}
    (row,) = lab.states.requests[0].topics[0].partitions
    assert (row.partition, row.start_offset) == (0, 5)
    lab.restart()
    assert lab.initialized() == {"t": [0]}


async def test_offsets_that_the_share_coordinator_refuses() -> None:
    lab = ShareGroupHarness(t=1)
    lab.states.code = errors.FENCED_STATE_EPOCH
    assert codes(lab.alter("g", "t", p0=5)) == [errors.FENCED_STATE_EPOCH]
    assert lab.initialized() == {}


async def test_members_keep_offsets_from_changes() -> None:
    lab = ShareGroupHarness(t=1)
    member = lab.sharer("a").join()
    assert lab.alter("g", "t", p0=5).error_code == errors.NON_EMPTY_GROUP
    assert lab.delete_offsets("g", "t").error_code == errors.NON_EMPTY_GROUP
    assert lab.delete_group() == errors.NON_EMPTY_GROUP
    member.leave()
    assert lab.delete_offsets("g", "t").error_code == errors.NONE
    assert lab.initialized() == {}


async def test_a_failed_deletion_can_be_repeated() -> None:
    lab = ShareGroupHarness(t=2)
    lab.alter("g", "t", p0=5, p1=6)
    lab.states.code = errors.COORDINATOR_NOT_AVAILABLE
    for _ in range(2):
        (topic,) = lab.delete_offsets("g", "t").responses
        assert (topic.topic_name, topic.error_code) == ("t", errors.COORDINATOR_NOT_AVAILABLE)
    lab.states.code = 0
    assert lab.delete_offsets("g", "t").responses[0].error_code == errors.NONE
    (topic,) = lab.delete_offsets("g", "t").responses
    assert topic.error_message == "There is no offset information to delete."
    assert [row.partition for row in lab.states.requests[-1].topics[0].partitions] == [0, 1]


async def test_the_state_is_deleted_before_the_group() -> None:
    lab = ShareGroupHarness(t=2)
    lab.sharer("a").join().leave()
    lab.states.code = errors.COORDINATOR_NOT_AVAILABLE
    assert lab.delete_group() == errors.COORDINATOR_NOT_AVAILABLE
    assert lab.described().error_code == errors.NONE
    lab.states.code = 0
    assert lab.delete_group() == errors.NONE
    assert lab.described().error_code == errors.GROUP_ID_NOT_FOUND
    lab.restart()
    assert lab.described().error_code == errors.GROUP_ID_NOT_FOUND
    assert lab.delete_offsets("g", "t").error_code == errors.GROUP_ID_NOT_FOUND


async def test_an_empty_group_stays() -> None:
    """Those of other types are deleted with their last offset."""
    lab = ShareGroupHarness(t=1)
    lab.alter("g", "t", p0=5)
    lab.advance(8 * DAY_MS)
    assert lab.initialized() == {"t": [0]}
