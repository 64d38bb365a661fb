"""A join costs the same in large and small groups. It is measured in bytecodes, which do not depend on the machine."""

from __future__ import annotations

from tests.coordinators.group_lab import GroupLab, Member
from tests.counting import bytecodes


def rejoining(size: int) -> tuple[GroupLab, list[Member]]:
    """A stable group in which all members but the last have joined the next generation."""
    lab = GroupLab()
    members = [lab.member(version=3) for _ in range(size)]
    lab.stable(*members)
    for member in members[:-1]:
        member.ask_join()
    return lab, members


async def test_a_join_does_not_iterate_over_all_members() -> None:
    def costs(size: int) -> list[int]:
        lab, members = rejoining(size)
        return [bytecodes(members[0].ask_join), bytecodes(lab.member(version=3).ask_join)]

    for small, large in zip(costs(20), costs(200), strict=True):
        assert large < small + 180, "less than one more for each member"
