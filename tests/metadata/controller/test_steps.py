"""Large controller requests are processed in steps, whichever part of the request is large."""

from __future__ import annotations

from typing import Any

import pytest

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.formats import metadata_records as m
from klamm.kproto.messages.alter_client_quotas import AlterClientQuotasRequest
from klamm.kproto.messages.alter_partition import AlterPartitionRequest
from klamm.kproto.messages.create_partitions import CreatePartitionsRequest
from klamm.kproto.messages.create_topics import CreateTopicsRequest
from klamm.kproto.messages.list_partition_reassignments import ListPartitionReassignmentsRequest
from klamm.metadata.controller.config_changes import CHANGES_MAX
from klamm.metadata.controller.controller import Controller, ControllerSettings
from klamm.metadata.controller.requests import DECISIONS
from klamm.metadata.controller.topics import TopicDefaults
from klamm.metadata.image.image import EMPTY, MetadataDelta
from klamm.runtime.entropy import SeededEntropy

TOPICS = 320
ALTERED, LISTED = AlterPartitionRequest.TopicData, ListPartitionReassignmentsRequest.ListPartitionReassignmentsTopics
GROWN = CreatePartitionsRequest.CreatePartitionsTopic


@pytest.fixture
def controller(harness: Any) -> Controller:
    """One broker that leads topics of one partition."""
    delta = MetadataDelta(EMPTY)
    delta.apply(m.FeatureLevelRecord(name="metadata.version", feature_level=30))
    broker = m.RegisterBrokerRecord(broker_id=1, incarnation_id=bytes(16), broker_epoch=1, fenced=False)
    broker.log_dirs = [b"d" * 16]
    delta.apply(broker)
    for number in range(TOPICS):
        topic_id = number.to_bytes(16, "big")
        delta.apply(m.TopicRecord(name=f"t{number}", topic_id=topic_id))
        delta.apply(
            m.PartitionRecord(
                partition_id=0, topic_id=topic_id, replicas=[1], isr=[1], leader=1, directories=[b"d" * 16]
            )
        )
    settings = ControllerSettings(1, "c", TopicDefaults(), {}, 9000, None)
    return Controller(settings, delta.build(1, 1), harness.rules, lambda: 2, SeededEntropy(1), quorum=None)  # type: ignore[arg-type]


def altered(number: int) -> ALTERED:
    row = ALTERED.PartitionData(partition_index=0, leader_epoch=0, partition_epoch=0, leader_recovery_state=0)
    row.new_isr_with_epochs = [ALTERED.PartitionData.BrokerState(broker_id=1, broker_epoch=1)]
    return ALTERED(topic_id=number.to_bytes(16, "big"), partitions=[row])


@pytest.mark.parametrize(
    ("request_", "steps"),
    [
        (AlterPartitionRequest(broker_id=1, broker_epoch=1, topics=[altered(n) for n in range(TOPICS)]), 20),
        (ListPartitionReassignmentsRequest(topics=[LISTED(name="t1", partition_indexes=list(range(8192)))]), 8),
        (
            CreatePartitionsRequest(
                topics=[
                    GROWN(name="t1", count=1025, assignments=[GROWN.CreatePartitionsAssignment(broker_ids=[1])] * 1024)
                ],
                validate_only=False,
            ),
            16,
        ),
    ],
    ids=["topics of one partition", "numbers of partitions", "assignments"],
)
def test_steps(controller: Controller, request_: Any, steps: int) -> None:
    work = DECISIONS[type(request_).__schema__.key](controller, request_)
    assert sum(1 for _ in work) >= steps  # type: ignore[union-attr]


def test_too_many_settings(controller: Controller) -> None:
    topic = CreateTopicsRequest.CreatableTopic
    configs = [topic.CreatableTopicConfig(name=f"c{n}", value="1") for n in range(CHANGES_MAX + 1)]
    rows = [topic(name="new", num_partitions=1, replication_factor=1, assignments=[], configs=configs)]
    work = controller.topics.create_topics(CreateTopicsRequest(topics=rows, validate_only=False))
    with pytest.raises(StopIteration) as decided:
        next(work)
    [result] = decided.value.value.response.topics
    assert result.error_code == errors.INVALID_REQUEST


def test_too_many_quotas(controller: Controller) -> None:
    row = AlterClientQuotasRequest.EntryData
    entity = [row.EntityData(entity_type="user", entity_name="u")]
    ops = [row.OpData(key=f"k{n}", value=1.0, remove=False) for n in range(100)]
    work = controller.quotas.alter(AlterClientQuotasRequest(entries=[row(entity=entity, ops=ops)], validate_only=False))
    with pytest.raises(KafkaError, match="100 quotas for one entity"):
        next(work)
