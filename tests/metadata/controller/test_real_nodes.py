"""klamm's controller must be able to produce the recorded log of a Kafka controller with three brokers.

The brokers' requests were not recorded. For each record, the test searches the few plausible requests for one that
makes klamm write exactly that record and its neighbours.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Callable, Iterator
from itertools import permutations
from pathlib import Path
from typing import Any

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.formats import metadata_records as m
from klamm.kproto.json_form import from_json, to_json
from klamm.kproto.messages.alter_partition import AlterPartitionRequest
from klamm.kproto.messages.alter_partition_reassignments import AlterPartitionReassignmentsRequest
from klamm.kproto.messages.assign_replicas_to_dirs import AssignReplicasToDirsRequest
from klamm.kproto.messages.broker_heartbeat import BrokerHeartbeatRequest
from klamm.kproto.messages.broker_registration import BrokerRegistrationRequest
from klamm.kproto.messages.elect_leaders import ElectLeadersRequest
from klamm.kproto.schema import Message
from klamm.log.state_machine import Decision
from klamm.metadata.controller.controller import Controller, ControllerSettings
from klamm.metadata.controller.topics import TopicDefaults
from klamm.metadata.image.image import EMPTY, MetadataDelta, MetadataImage
from klamm.metadata.record_codec import TYPES, record_version
from klamm.runtime.entropy import SeededEntropy
from klamm.runtime.steps import run_to_completion

LOG = Path(__file__).parents[2] / "data" / "controller_records" / "nodes.json"
CLASSES = {cls.__name__: cls for cls in TYPES.values()}
CLUSTER_ID = "a2xhbW0tY29tcGF0LTAwMQ"
Guess = tuple[str, Callable[[], "list[Message] | Decision[Any, Message]"]]


def rows_of_log() -> list[tuple[int, int, Message]]:
    """(offset, version, record) of all records."""
    steps = json.loads(LOG.read_text(encoding="utf-8"))
    return [
        (row["offset"], row["version"], from_json(CLASSES[row["type"]], row["data"], row["version"], True))
        for step in steps
        for batch in step["batches"]
        for row in batch
    ]


def told(record: Message) -> tuple[str, str]:
    version = record_version(record, 30)
    return type(record).__name__, json.dumps(to_json(record, version, True), sort_keys=True)


def all_told(records: list[Message]) -> list[tuple[str, str]]:
    """Sort partition changes, whose order in Kafka depends on a hash."""
    rows = [told(record) for record in records]
    changes = iter(sorted(row for row in rows if row[0] == "PartitionChangeRecord"))
    return [next(changes) if row[0] == "PartitionChangeRecord" else row for row in rows]


class Guesses:
    """Requests that may have caused the records from `ahead[0]` on. `controller` has the state before them."""

    def __init__(self, image: MetadataImage, ahead: list[tuple[int, int, Message]]) -> None:
        settings = ControllerSettings(101, CLUSTER_ID, TopicDefaults(), {}, 3000, None)
        unused: Any = None
        offset = ahead[0][0]
        self.image = image
        self.records = [record for _, _, record in ahead]
        self.controller = Controller(settings, image, unused, lambda: offset, SeededEntropy(0), unused)

    def all(self) -> Iterator[Guess]:
        first = self.records[0]
        behind = next((r for r in self.records if not isinstance(r, m.PartitionChangeRecord)), None)
        if isinstance(behind, m.RegisterBrokerRecord):
            yield from self._registrations(behind)
        if isinstance(behind, m.BrokerRegistrationChangeRecord) and behind.fenced == 1:
            broker_id = behind.broker_id
            yield "fence", lambda: self.controller.brokers.fence(broker_id)
        if isinstance(first, m.BrokerRegistrationChangeRecord):
            yield from self._heartbeats(first)
        if isinstance(first, m.PartitionChangeRecord):
            yield from self._changes(first)
        if isinstance(first, m.RemoveTopicRecord):
            yield "delete", lambda: self.controller.topics.delete_topics([first.topic_id])

    def _registrations(self, record: m.RegisterBrokerRecord) -> Iterator[Guess]:
        existing = self.image.cluster.brokers.get(record.broker_id)
        for what, epoch in (("clean", existing.broker_epoch if existing else -1), ("unclean", -1)):
            request = BrokerRegistrationRequest(
                broker_id=record.broker_id,
                cluster_id=CLUSTER_ID,
                incarnation_id=record.incarnation_id,
                listeners=[
                    BrokerRegistrationRequest.Listener(
                        name=e.name, host=e.host, port=e.port, security_protocol=e.security_protocol
                    )
                    for e in record.end_points
                ],
                features=[
                    BrokerRegistrationRequest.Feature(
                        name=f.name,
                        min_supported_version=f.min_supported_version,
                        max_supported_version=f.max_supported_version,
                    )
                    for f in record.features
                ],
                rack=record.rack,
                log_dirs=record.log_dirs,
                previous_broker_epoch=epoch,
            )
            yield f"register, {what}", lambda request=request: self.controller.brokers.register(request)  # type: ignore[misc]

    def _heartbeats(self, change: m.BrokerRegistrationChangeRecord) -> Iterator[Guess]:
        def beat(**wants: Any) -> Decision[Any, Message]:
            request = BrokerHeartbeatRequest(
                broker_id=change.broker_id,
                broker_epoch=change.broker_epoch,
                current_metadata_offset=1 << 40,
                **{"want_fence": False, "want_shut_down": False, **wants},
            )
            return self.controller.brokers.heartbeat(request)

        yield "unfence", beat
        yield "unfence", lambda: beat(cordoned_log_dirs=[])
        yield "no directory is cordoned", lambda: beat(want_fence=True, cordoned_log_dirs=[])
        yield "controlled shutdown", lambda: beat(want_shut_down=True)

    def _changes(self, change: m.PartitionChangeRecord) -> Iterator[Guess]:
        number = change.partition_id
        topic = self.image.topics.by_id[change.topic_id]
        partition = topic.partitions[number]
        if change.replicas is not None:
            going = change.removing_replicas or []
            replicas = [broker_id for broker_id in change.replicas if broker_id not in going]
            yield "reassign", lambda: self._reassign(topic.name, number, replicas)
        elif change.directories is not None:
            known = zip(partition.replicas, partition.directories, change.directories, strict=True)
            [(broker_id, directory)] = [(broker, new) for broker, old, new in known if old != new]
            yield "assign directories", lambda: self._assign(change.topic_id, number, broker_id, directory)
        asked = ElectLeadersRequest.TopicPartitions(topic=topic.name, partitions=[number])
        yield (
            "elect",
            lambda: run_to_completion(
                self.controller.elections.elect_leaders(ElectLeadersRequest(topic_partitions=[asked]))
            ),
        )
        members = {*partition.isr, *partition.adding_replicas, *(change.isr or ())}
        for size in range(1, len(members) + 1):
            for isr in permutations(sorted(members), size):
                yield "alter the ISR", lambda isr=isr: self._alter(change, isr)  # type: ignore[misc]

    def _reassign(self, name: str, number: int, replicas: list[int]) -> Decision[Any, Message]:
        row = AlterPartitionReassignmentsRequest.ReassignableTopic
        partitions = [row.ReassignablePartition(partition_index=number, replicas=replicas)]
        request = AlterPartitionReassignmentsRequest(topics=[row(name=name, partitions=partitions)])
        return run_to_completion(self.controller.reassignments.alter(request))

    def _assign(self, topic_id: bytes, number: int, broker_id: int, directory: bytes) -> Decision[Any, Message]:
        row = AssignReplicasToDirsRequest.DirectoryData
        partitions = [row.TopicData.PartitionData(partition_index=number)]
        directories = [row(id=directory, topics=[row.TopicData(topic_id=topic_id, partitions=partitions)])]
        epoch = self.image.cluster.brokers[broker_id].broker_epoch
        request = AssignReplicasToDirsRequest(broker_id=broker_id, broker_epoch=epoch, directories=directories)
        return run_to_completion(self.controller.brokers.directories.assign(request))

    def _alter(self, change: m.PartitionChangeRecord, isr: tuple[int, ...]) -> Decision[Any, Message]:
        partition = self.image.topics.by_id[change.topic_id].partitions[change.partition_id]
        brokers = self.image.cluster.brokers
        row = AlterPartitionRequest.TopicData
        asked = row.PartitionData(
            partition_index=change.partition_id,
            leader_epoch=partition.leader_epoch,
            new_isr_with_epochs=[
                row.PartitionData.BrokerState(broker_id=i, broker_epoch=brokers[i].broker_epoch) for i in isr
            ],
            leader_recovery_state=max(change.leader_recovery_state, 0),
            partition_epoch=partition.partition_epoch,
        )
        request = AlterPartitionRequest(
            broker_id=partition.leader,
            broker_epoch=brokers[partition.leader].broker_epoch,
            topics=[row(topic_id=change.topic_id, partitions=[asked])],
        )
        return run_to_completion(self.controller.isr.alter_partition(request))


def explained(image: MetadataImage, ahead: list[tuple[int, int, Message]]) -> tuple[str, int]:
    """The request that explains the next records, and their number."""
    guesses = Guesses(image, ahead)
    for what, decide in guesses.all():
        try:
            decision = decide()
        except KafkaError as error:
            assert error.code != errors.UNKNOWN_SERVER_ERROR
            continue
        ours = list(decision.records if isinstance(decision, Decision) else decision)
        if ours and all_told(ours) == all_told(guesses.records[: len(ours)]):
            return what, len(ours)
    raise AssertionError(f"no request explains offset {ahead[0][0]}: {told(ahead[0][2])}")


def is_given(record: Message) -> bool:
    """Records that other tests cover: those of a first start, and of new topics."""
    kinds = (m.PartitionChangeRecord, m.BrokerRegistrationChangeRecord, m.RegisterBrokerRecord, m.RemoveTopicRecord)
    return not isinstance(record, kinds)


def test_klamm_would_write_every_record() -> None:
    rows = rows_of_log()
    image, at = EMPTY, 0
    longest: Counter[str] = Counter()
    while at < len(rows):
        count = 1
        if not is_given(rows[at][2]):
            what, count = explained(image, rows[at:])
            longest[what] = max(longest[what], count)
        delta = MetadataDelta(image)
        for _, version, record in rows[at : at + count]:
            assert is_given(record) or version == record_version(record, 30)
            delta.apply(record)
        at += count
        image = delta.build(rows[at - 1][0], 1)
    # It leads a partition again; whether the same heartbeat tells of cordoned directories is a matter of time.
    assert longest.pop("unfence") in (2, 3)
    assert longest == {
        "no directory is cordoned": 1,
        "register, clean": 1,
        "register, unclean": 2,  # the ELR of the partition that it led alone is emptied
        "fence": 7,  # of the broker that was killed: it was in sync in six partitions
        "controlled shutdown": 7,
        "assign directories": 1,
        "elect": 1,
        "reassign": 1,
        "alter the ISR": 1,
        "delete": 1,
    }
