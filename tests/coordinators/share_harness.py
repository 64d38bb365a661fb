"""Test harness: a share coordinator on an in-memory partition, and a topic "t" with two partitions."""

from __future__ import annotations

from typing import Any

from klamm.coordinators.runtime.coordinator_record import CoordinatorRecord, decode_record
from klamm.coordinators.shares.share_coordinator import ShareCoordinator, ShareStateError
from klamm.coordinators.shares.share_settings import share_settings
from klamm.coordinators.shares.share_shard import ShareReadResult
from klamm.coordinators.shares.share_state import SHARE_RECORD_TYPES, DeliveryProgress, SharePartitionKey
from klamm.coordinators.shares.state_batches import StateBatch
from klamm.kproto.formats.metadata_records import PartitionRecord, RemoveTopicRecord, TopicRecord
from klamm.kproto.formats.share_state_records import ShareSnapshotKey
from klamm.kproto.records import batches, iter_records
from klamm.metadata.image.image import EMPTY, MetadataDelta, MetadataImage
from klamm.runtime.runtime import Runtime
from klamm.server.config.broker_config import BrokerConfig
from tests.clock import FakeClock
from tests.coordinators.group_harness import FakePartition, result

TOPIC_ID = b"\x01" * 16
KEY = SharePartitionKey("g", TOPIC_ID, 0)
OTHER = SharePartitionKey("g", TOPIC_ID, 1)


class StatePartition(FakePartition):
    """A partition of `__share_group_state`."""

    def records(self) -> list[CoordinatorRecord]:
        """Those that have not been deleted."""
        decoded = [
            decode_record(SHARE_RECORD_TYPES, record.key, record.value)
            for batch in batches(bytes(self.data))
            for record in iter_records(batch)
            if record.offset >= self.log_start_offset
        ]
        return [record for record in decoded if record is not None]

    def kinds(self) -> str:
        """S for a snapshot, u for an update, x for a tombstone."""
        return "".join(
            "x" if r.value is None else "S" if isinstance(r.key, ShareSnapshotKey) else "u" for r in self.records()
        )


class ShareStateHarness:
    """Settings are Kafka's, with _ for a dot."""

    def __init__(self, **settings: Any) -> None:
        overrides = {name.replace("_", "."): str(value) for name, value in settings.items()}
        self._settings = share_settings(BrokerConfig.load(overrides=overrides, environ={}))
        self.clock = FakeClock()
        self.partition = StatePartition()
        delta = MetadataDelta(EMPTY)
        delta.apply(TopicRecord(name="t", topic_id=TOPIC_ID))
        for index in (0, 1):
            delta.apply(
                PartitionRecord(
                    partition_id=index, topic_id=TOPIC_ID, replicas=[1], isr=[1], removing_replicas=[],
                    adding_replicas=[], leader=1, leader_epoch=0, partition_epoch=0, directories=[bytes(16)],
                )
            )  # fmt: skip
        self.image: MetadataImage = delta.build(0, 0)
        self.coordinator = self.start()

    def start(self) -> ShareCoordinator:
        """Another coordinator takes over the partition."""
        self.coordinator = ShareCoordinator(self._settings, Runtime(self.clock), lambda: 1, lambda: self.image)
        self.coordinator.on_leadership(0, self.partition)
        return self.coordinator

    def delete_topic(self) -> None:
        delta = MetadataDelta(self.image)
        delta.apply(RemoveTopicRecord(topic_id=TOPIC_ID))
        self.image = delta.build(1, 0)
        self.coordinator.on_image(delta, self.image)

    # Requests, which return the error code

    def initialize(self, state_epoch: int = 0, start_offset: int = 0, key: SharePartitionKey = KEY) -> int:
        return _code(result(self.coordinator.initialize(key, state_epoch, start_offset)))

    def ask_write(
        self, *changed: tuple[int, int, int, int], start: int = -1, complete: int = -1, leader_epoch: int = 0,
        key: SharePartitionKey = KEY,
    ) -> Any:  # fmt: skip
        progress = DeliveryProgress(leader_epoch, start, complete)
        return self.coordinator.write(key, 0, progress, [StateBatch(*batch) for batch in changed])

    def write(self, *changed: tuple[int, int, int, int], **options: Any) -> int:
        return _code(result(self.ask_write(*changed, **options)))

    def read(self, leader_epoch: int = 0, key: SharePartitionKey = KEY) -> ShareReadResult:
        """The state, which must be there."""
        found = result(self.coordinator.read(key, leader_epoch))
        assert isinstance(found, ShareReadResult), found
        return found

    def batches(self, key: SharePartitionKey = KEY) -> list[tuple[int, ...]]:
        return [tuple(batch) for batch in self.read(key=key).batches]


def _code(outcome: ShareStateError | None) -> int:
    return 0 if outcome is None else outcome.code
