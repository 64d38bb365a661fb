"""Random requests to the share coordinator, as partition leaders and the group coordinator send them."""

from __future__ import annotations

from typing import Any, Final

from compat.kit.differential.sequences.sequence import Sequence

_TOPIC: Final = "fixed-3"
_STATES: Final = (0, 2, 3, 4)


class ShareStateSequence(Sequence):
    """Initializes, writes, reads and deletes the state of one share partition."""

    def begin(self) -> None:
        self.state_epoch = self.leader_epoch = self.start_offset = 0
        self._initialize()

    def move(self) -> None:
        self.pick({self._write: 20, self._read: 4, self._initialize: 2, self._delete: 0.5, self._elect: 2})()

    def inspect(self) -> None:
        self._ask("ReadShareGroupStateSummary", 1, leader_epoch=self.leader_epoch)

    def end(self) -> None:
        self._read()

    def _ask(self, api: str, version: int, **values: Any) -> None:
        topics = [{"topic_id": _TOPIC, "partitions": [{"partition": 0, **values}]}]
        self.send("leader", api, version, group_id=self.name, topics=topics)
        self.settle()

    def _near(self, epoch: int) -> int:
        return self.mostly(epoch, epoch - 1, epoch + 1, -1)

    def _elect(self) -> None:
        self.leader_epoch += 1

    def _initialize(self) -> None:
        self.state_epoch += self.pick({0: 1, 1: 2})
        self.start_offset = self.pick({-1: 1, 0: 1, self.random.randrange(30): 2})
        self._ask(
            "InitializeShareGroupState", 0, state_epoch=self._near(self.state_epoch), start_offset=self.start_offset
        )

    def _delete(self) -> None:
        self._ask("DeleteShareGroupState", 0)
        if self.chance(0.7):
            self._initialize()

    def _read(self) -> None:
        self._ask("ReadShareGroupState", 0, leader_epoch=self._near(self.leader_epoch))

    def _write(self) -> None:
        self.start_offset += self.pick({0: 4, self.random.randrange(8): 1})
        self._ask(
            "WriteShareGroupState",
            self.mostly(1, 0),
            state_epoch=self._near(self.state_epoch),
            leader_epoch=self._near(self.leader_epoch),
            start_offset=self.pick({self.start_offset: 4, -1: 2, self.start_offset - 3: 1}),
            delivery_complete_count=self.random.randrange(-1, 9),
            state_batches=[self._batch() for _ in range(self.random.randrange(4))],
        )
        if self.chance(0.5):
            self._read()

    def _batch(self) -> dict[str, int]:
        first_offset = max(0, self.start_offset + self.random.randrange(-5, 25))
        return {
            "first_offset": first_offset,
            "last_offset": first_offset + self.random.randrange(8),
            "delivery_state": self.random.choice(_STATES),
            "delivery_count": self.random.randrange(4),
        }
