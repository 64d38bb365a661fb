"""Cases for the share coordinator's APIs, which read and write the state of a share group's partitions."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from compat.kit.differential.cases import case
from compat.kit.differential.run import Run, Topic
from klamm.kproto.errors import COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE, NOT_COORDINATOR
from klamm.kproto.messages.delete_share_group_state import DeleteShareGroupStateRequest
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest
from klamm.kproto.messages.initialize_share_group_state import InitializeShareGroupStateRequest
from klamm.kproto.messages.read_share_group_state import ReadShareGroupStateRequest
from klamm.kproto.messages.read_share_group_state_summary import ReadShareGroupStateSummaryRequest
from klamm.kproto.messages.write_share_group_state import WriteShareGroupStateRequest
from klamm.kproto.uuids import uuid_text

AVAILABLE, ACKNOWLEDGED, ARCHIVED = 0, 2, 4
_NOT_YET = (COORDINATOR_NOT_AVAILABLE, COORDINATOR_LOAD_IN_PROGRESS, NOT_COORDINATOR)


class ShareState:
    """Sends requests about a new group to the share coordinator, by default for partition 0 of `topic`."""

    def __init__(self, run: Run, topic: Topic, partitions: int = 1) -> None:
        self.run, self.topic = run, topic
        self.group = run.new_name("group")
        self.leader_epoch = 0
        """The leader epoch that `read` sends. Raising it simulates a new partition leader, and fences older ones."""
        for index in range(partitions):
            self._find(index)

    def _find(self, index: int) -> None:
        """Wait until the coordinator of a partition has loaded its state."""
        key = f"{self.group}:{uuid_text(self.topic.topic_id)}:{index}"
        for _ in self.run.attempts("no share coordinator"):
            found = self.run.quiet(FindCoordinatorRequest, 6, key_type=2, coordinator_keys=[key])
            if found.coordinators[0].error_code in _NOT_YET:
                continue
            rows = self._topics([{"partition": index, "leader_epoch": -1}])
            read = self.run.quiet(ReadShareGroupStateSummaryRequest, 0, group_id=self.group, topics=rows)
            if read.results[0].partitions[0].error_code not in _NOT_YET:
                return

    def _topics(self, partitions: Sequence[dict[str, Any]]) -> list[dict[str, Any]]:
        return [{"topic_id": self.topic.topic_id, "partitions": list(partitions)}]

    def ask(self, cls: Any, note: str, *partitions: dict[str, Any], version: int = 0, **values: Any) -> None:
        rows = [{"partition": 0, **partition} for partition in partitions]
        self.run.ask(cls, version, note, **{"group_id": self.group, "topics": self._topics(rows), **values})

    def initialize(self, note: str, state_epoch: int, start_offset: int) -> None:
        row = {"state_epoch": state_epoch, "start_offset": start_offset}
        self.ask(InitializeShareGroupStateRequest, f"initialize: {note}", row)
        self.read(note)

    def write(
        self, note: str, *batches: tuple[int, int, int, int], version: int = 1, state_epoch: int = 0,
        leader_epoch: int = 0, start_offset: int = -1, complete: int = -1,
    ) -> None:  # fmt: skip
        """Write state batches, each given as (first offset, last offset, delivery state, delivery count)."""
        names = ("first_offset", "last_offset", "delivery_state", "delivery_count")
        row = {
            "state_epoch": state_epoch,
            "leader_epoch": leader_epoch,
            "start_offset": start_offset,
            "delivery_complete_count": complete,
            "state_batches": [dict(zip(names, batch, strict=True)) for batch in batches],
        }
        self.ask(WriteShareGroupStateRequest, f"write: {note}", row, version=version)
        self.read(note)

    def read(self, note: str) -> None:
        row = {"leader_epoch": self.leader_epoch}
        self.ask(ReadShareGroupStateSummaryRequest, f"summary: {note}", row, version=1)
        self.ask(ReadShareGroupStateRequest, f"read: {note}", row)

    def delete(self, note: str) -> None:
        self.ask(DeleteShareGroupStateRequest, f"delete: {note}", {})


@case
def life_of_a_share_partition(run: Run) -> None:
    topic = run.topic()
    for version in run.versions(WriteShareGroupStateRequest):
        state = ShareState(run, topic)
        state.read("nothing there")
        state.write("not initialized", (0, 4, ACKNOWLEDGED, 1), version=version)
        state.delete("nothing there")
        state.initialize("new", 1, 10)
        state.initialize("the same epoch, another start", 1, 9)
        state.initialize("back", 1, 10)
        state.write("a batch", (10, 14, ACKNOWLEDGED, 1), version=version, state_epoch=1, complete=5)
        state.write("start offset", version=version, state_epoch=1, start_offset=15, complete=0)
        state.delete("there")
        state.read("after the delete")
        state.delete("again")


@case
def epochs_of_a_share_partition(run: Run) -> None:
    state = ShareState(run, run.topic())
    state.initialize("new", 5, 0)
    state.initialize("lower epoch", 4, 7)
    state.initialize("no epoch", -1, 7)
    state.initialize("higher epoch", 6, 7)
    state.write("lower state epoch", (0, 9, AVAILABLE, 1), state_epoch=5)
    state.write("higher state epoch", (10, 19, AVAILABLE, 1), state_epoch=7)
    state.write("no state epoch", (20, 29, AVAILABLE, 1), state_epoch=-1)
    state.write("first leader", (30, 39, AVAILABLE, 1), state_epoch=6, leader_epoch=3)
    state.leader_epoch = 3
    state.read("first leader")
    state.write("older leader", (40, 49, AVAILABLE, 1), state_epoch=6, leader_epoch=2)
    state.write("no leader epoch", (50, 59, AVAILABLE, 1), state_epoch=6, leader_epoch=-1)
    state.write("newer leader", (60, 69, AVAILABLE, 1), state_epoch=6, leader_epoch=4)
    state.leader_epoch = -1
    state.read("no leader epoch")
    state.leader_epoch = 8
    state.read("newest leader")
    state.write("after the read of a newer one", (70, 79, AVAILABLE, 1), state_epoch=6, leader_epoch=4)
    state.write("of the newer one", (70, 79, AVAILABLE, 1), state_epoch=6, leader_epoch=8)
    state.initialize("reset", 8, -1)
    state.leader_epoch = 5
    state.read("older leader after the reset")
    state.write("older leader after the reset", (0, 1, AVAILABLE, 1), state_epoch=8, leader_epoch=5)
    state.write("after the reset", (0, 1, AVAILABLE, 1), state_epoch=8, leader_epoch=8, start_offset=0)
    state.delete("at a high epoch")
    state.initialize("after the delete", 2, 0)
    state.leader_epoch = 1
    state.read("older leader after the delete")


@case
def count_of_delivered_records(run: Run) -> None:
    state = ShareState(run, run.topic())
    state.initialize("new", 0, 10)
    state.write("without a start offset", complete=5)
    state.write("the same start offset", start_offset=10, complete=6)
    state.write("a later one", start_offset=12, complete=7)
    state.write("an earlier one", start_offset=11, complete=8)
    state.write("a later one without a count", start_offset=14)
    state.write("neither", (20, 29, AVAILABLE, 1))
    state.write("a later one in version 0", start_offset=15, version=0)
    state.write("a count again", start_offset=15, complete=6)
    state.write("a lower count", start_offset=15, complete=4)
    state.write("the same start offset without a count", start_offset=15)
    state.write("a later one with a lower count", start_offset=16, complete=2)
    state.initialize("without a start offset", 1, -1)
    state.write("a count before any start offset", state_epoch=1, complete=7)
    state.write("a lower count before any start offset", state_epoch=1, complete=3)
    state.write("the first start offset", state_epoch=1, start_offset=0, complete=1)


@case
def batches_that_overlap(run: Run) -> None:
    state = ShareState(run, run.topic())
    state.initialize("new", 0, 0)
    state.write("one", (10, 19, AVAILABLE, 1))
    state.write("the next one, alike", (20, 29, AVAILABLE, 1))
    state.write("a part, acknowledged", (12, 14, ACKNOWLEDGED, 1))
    state.write("a part, lower count", (22, 24, AVAILABLE, 0))
    state.write("the end, higher count", (25, 34, AVAILABLE, 2))
    state.write("over all", (5, 40, ARCHIVED, 2))
    state.write("several", (50, 59, AVAILABLE, 1), (55, 64, ACKNOWLEDGED, 2), (52, 56, ACKNOWLEDGED, 1))
    state.write("not in order", (80, 89, AVAILABLE, 1), (70, 79, AVAILABLE, 1))
    state.write("the start moves into a batch", start_offset=57)
    state.write("below the start", (0, 9, ACKNOWLEDGED, 1))
    state.write("unknown state", (100, 109, 7, 1))
    state.write("start back", start_offset=3)


@case
def odd_share_state_requests(run: Run) -> None:
    topic = run.topic(2)
    state = ShareState(run, topic, 2)
    unknown = [{"topic_id": b"\x07" * 16}]
    requests: list[tuple[Any, dict[str, Any]]] = [
        (InitializeShareGroupStateRequest, {"state_epoch": 0, "start_offset": 0}),
        (WriteShareGroupStateRequest, {"state_epoch": 0, "leader_epoch": 0, "start_offset": 0, "state_batches": []}),
        (ReadShareGroupStateRequest, {"leader_epoch": 0}),
        (ReadShareGroupStateSummaryRequest, {"leader_epoch": 0}),
        (DeleteShareGroupStateRequest, {}),
    ]
    for cls, row in requests:
        state.ask(cls, "no topics", topics=[])
        state.ask(cls, "no partitions")
        state.ask(cls, "no group", row, group_id="")
        state.ask(cls, "negative partition", {**row, "partition": -1})
        state.ask(cls, "unknown partition", {**row, "partition": 5})
        rows = [{**unknown[0], "partitions": [{"partition": 0, **row}]}]
        state.ask(cls, "unknown topic", topics=rows)
        rows[0]["topic_id"] = bytes(16)
        state.ask(cls, "topic id of zeros", topics=rows)
        state.ask(cls, "two partitions", row, {**row, "partition": 1})
        state.ask(cls, "one partition twice", row, row)


@case
def many_updates(run: Run) -> None:
    """Write so many share state updates that the coordinator takes a new snapshot, and then read the state back."""
    state = ShareState(run, run.topic())
    state.initialize("new", 0, 0)
    row = {"partition": 0, "state_epoch": 0, "leader_epoch": 0, "start_offset": -1, "delivery_complete_count": -1}
    for n in range(520):
        batch = {"first_offset": n, "last_offset": n, "delivery_state": AVAILABLE, "delivery_count": 1 + n % 2}
        topics = [{"topic_id": state.topic.topic_id, "partitions": [{**row, "state_batches": [batch]}]}]
        run.quiet(WriteShareGroupStateRequest, 1, group_id=state.group, topics=topics)
    state.read("after all")


@case
def topic_without_partitions(run: Run) -> None:
    """Send requests that name one topic without partitions and one with a partition."""
    state = ShareState(run, run.topic())
    state.initialize("new", 1, 5)
    empty = {"topic_id": run.topic().topic_id, "partitions": []}
    for note, cls, row in (
        ("read", ReadShareGroupStateRequest, {"leader_epoch": 0}),
        ("summary", ReadShareGroupStateSummaryRequest, {"leader_epoch": 0}),
        ("write", WriteShareGroupStateRequest, {"state_epoch": 1, "start_offset": 6, "state_batches": []}),
        ("delete", DeleteShareGroupStateRequest, {}),
    ):
        other = {"topic_id": state.topic.topic_id, "partitions": [{"partition": 0, **row}]}
        state.ask(cls, note, topics=[empty, other])
