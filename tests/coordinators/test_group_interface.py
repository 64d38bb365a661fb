"""Offset handling, listing and deletion work with any group type that implements the `Group` interface."""

from __future__ import annotations

import pytest

from klamm.coordinators.groups.group import DescribedGroup, Group
from klamm.coordinators.groups.group_records import offset_tombstone
from klamm.coordinators.runtime.changes import Changes
from klamm.coordinators.runtime.coordinator_record import CoordinatorRecord
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from tests.coordinators.group_harness import SETTINGS, GroupHarness, result

DAY_MS = 86_400_000


class OtherGroup(Group):
    """Reads topic "read"; member "m" may do everything while the group has members."""

    type_name = "other"
    members = 1
    commits: tuple[str, ...] = ()
    state_name = "Busy"
    listed_protocol_type = "work"

    @property
    def is_empty(self) -> bool:
        return not self.members

    def describe(self) -> DescribedGroup:
        raise KafkaError(errors.GROUP_ID_NOT_FOUND, f"Group {self.group_id} has an API of its own.")

    def is_subscribed(self, topic: str) -> bool:
        return topic == "read"

    def validate_commit(self, member_id: str, instance_id: str | None, epoch: int) -> None:
        if (member_id, epoch) != ("m", 7):
            raise KafkaError(errors.STALE_MEMBER_EPOCH)

    def committed(self, changes: Changes, member_id: str) -> None:
        self.commits += (member_id,)

    def validate_fetch(self, member_id: str | None, epoch: int) -> None:
        if member_id == "stranger":
            raise KafkaError(errors.UNKNOWN_MEMBER_ID)

    def validate_offset_delete(self) -> None:
        return None

    def validate_delete(self) -> None:
        if self.members:
            raise KafkaError(errors.NON_EMPTY_GROUP)

    def tombstones(self) -> list[CoordinatorRecord]:
        return [offset_tombstone("marks the end of", self.group_id, 0)]

    def unloaded(self, code: int) -> None:
        self.members = 0

    def expiry_start_ms(self, commit_ms: int) -> int | None:
        return commit_ms


@pytest.fixture
async def harness() -> GroupHarness:
    harness = GroupHarness(SETTINGS._replace(offsets_retention_ms=DAY_MS, offsets_retention_check_interval_ms=DAY_MS))
    harness.shard.groups["o"] = OtherGroup("o")
    return harness


def commit(harness: GroupHarness, topic: str, member_id: str = "m") -> int:
    return harness.commit("o", 5, topic, member_id=member_id, generation_id_or_member_epoch=7)


async def test_the_group_decides_on_commits_and_fetches(harness: GroupHarness) -> None:
    from klamm.coordinators.groups.offsets.group_offsets import OffsetReader

    group = harness.shard.groups["o"]
    assert (commit(harness, "read"), commit(harness, "read", "stranger")) == (0, errors.STALE_MEMBER_EPOCH)
    assert isinstance(group, OtherGroup) and group.commits == ("m",)
    for is_stable in (True, False):
        codes = [
            result(harness.coordinator.offsets(OffsetReader("o", member, 7), None, is_stable)).error_code
            for member in ("m", "stranger")
        ]
        assert codes == [0, errors.UNKNOWN_MEMBER_ID]


async def test_it_is_listed_with_its_type(harness: GroupHarness) -> None:
    harness.commit("g", 1)
    for types, expected in (((), ["g", "o"]), (("Other",), ["o"]), (("classic",), ["g"])):
        groups = result(harness.coordinator.list_groups((), types)).groups
        assert sorted(group.group_id for group in groups) == expected
    (listed,) = result(harness.coordinator.list_groups(("busy",), ())).groups
    assert (listed.group_type, listed.protocol_type, listed.group_state) == ("other", "work", "Busy")
    described = harness.describe("o")
    assert (described.error_code, described.error_message) == (
        errors.GROUP_ID_NOT_FOUND,
        "Group o has an API of its own.",
    )


async def test_it_is_deleted_with_its_own_tombstones_once_it_is_empty(harness: GroupHarness) -> None:
    commit(harness, "read")
    assert result(harness.coordinator.delete_groups(["o"]))[0].error_code == errors.NON_EMPTY_GROUP
    harness.shard.groups["o"].unloaded(0)
    assert result(harness.coordinator.delete_groups(["o"]))[0].error_code == 0
    assert [record.key for record in harness.partition.records()[-2:]] == [
        offset_tombstone("o", "read", 0).key,
        offset_tombstone("marks the end of", "o", 0).key,
    ]


async def test_offsets_expire_unless_it_reads_the_topic(harness: GroupHarness) -> None:
    for topic in ("read", "unread"):
        commit(harness, topic)
    harness.advance(DAY_MS)
    assert harness.offsets("o") == {("read", 0): 5}


async def test_classic_members_cannot_join_it(harness: GroupHarness) -> None:
    member = harness.member(group="o")
    assert result(member.ask_join()).error_code == errors.UNKNOWN_MEMBER_ID
    assert member.heartbeat() == errors.UNKNOWN_MEMBER_ID
