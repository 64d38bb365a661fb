"""The base class of random request sequences that test a group and its committed offsets."""

from __future__ import annotations

from typing import Any

from compat.kit.differential.sequences.sequence import Sequence


class GroupSequence(Sequence):
    """A random request sequence that tests one group. The group id is `self.name`."""

    topic: str

    def subscription(self) -> list[str]:
        """Pick the topics that a member subscribes to."""
        return self.random.choice([[self.topic], [self.topic, "missing"], ["missing"]])

    def commit(self, client: str, member_id: str, epoch: int, instance: str | None = None) -> None:
        """Send OffsetCommit, sometimes with a wrong epoch or for a partition that does not exist."""
        rows = [
            {"partition_index": index, "committed_offset": self.random.randrange(100), "committed_metadata": client}
            for index in self.random.sample(range(self.topics.get(self.topic, 3) + 1), self.pick({1: 3, 2: 1}))
        ]
        self.send(
            client,
            "OffsetCommit",
            self.mostly(self.pick({9: 1, 10: 1}), 2, 7, 8),
            group_id=self.name,
            member_id=member_id,
            group_instance_id=instance,
            generation_id_or_member_epoch=self.pick({0: 6, -1: 2, -2: 1, 1: 1}) + epoch,
            topics=[self.named(self.topic, partitions=rows)],
        )

    def fetch_offsets(self, client: str, member_id: str | None = None, epoch: int = -1) -> None:
        topics = self.mostly(None, [self.named(self.topic, partition_indexes=[0, 1, 9])])
        group = {"group_id": self.name, "member_id": member_id, "member_epoch": epoch, "topics": topics}
        self.send(client, "OffsetFetch", 9, groups=[group])

    def administer(self) -> None:
        """Act as an admin client: randomly delete the group, list groups, or commit, fetch or delete offsets."""
        match self.random.randrange(5):
            case 0:
                self.ask("DeleteGroups", 2, groups_names=[self.name])
            case 1:
                rows = [{"name": self.topic, "partitions": [{"partition_index": self.random.randrange(2)}]}]
                self.ask("OffsetDelete", 0, group_id=self.name, topics=rows)
            case 2:
                self.commit("admin", "", -1)
            case 3:
                self.fetch_offsets("admin")
            case _:
                self.both("ListGroups", lambda side: self._own(side.call("ListGroups", 5)["groups"]))

    def _own(self, groups: list[Any]) -> list[Any]:
        return [group for group in groups if group["group_id"] == self.name]

    @staticmethod
    def named(topic: str, **more: Any) -> dict[str, Any]:
        """Return a request's entry for a topic. It has both name and id, so it suits every version."""
        return {"name": topic, "topic_id": topic, **more}

    def end(self) -> None:
        self.fetch_offsets("admin")
        self.settle()
