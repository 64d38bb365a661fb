"""Tests franz-go's admin client, kadm, with topics, configs, offsets, groups and cluster metadata."""

from __future__ import annotations

import time
from collections.abc import Iterator
from typing import Any

import pytest

from compat.clients import scenario
from compat.clients.drive.program import DrivenClient, ProgramError
from compat.clients.franz_go.client import opened

pytestmark = pytest.mark.needs("go")


@pytest.fixture(scope="module")
def client() -> Iterator[DrivenClient]:
    with opened() as running:
        yield running


def test_topics_and_configs(target: scenario.Broker, client: DrivenClient) -> None:
    admin, name = _Admin(client, target), scenario.free_name("admin")
    created = admin.call("create_topic", topic=name, partitions=2, configs={"cleanup.policy": "compact"})
    assert created["partitions"] == 2
    topic = admin.call("admin.topics", topics=[name])[name]
    assert topic["topic_id"] == created["topic_id"]
    assert topic["partitions"] == {str(n): {"leader": 1, "replicas": [1], "isr": [1]} for n in range(2)}
    admin.call("admin.partitions", topic=name, partitions=5)
    assert len(admin.call("admin.topics", topics=[name])[name]["partitions"]) == 5
    with pytest.raises(ProgramError, match="INVALID_PARTITIONS"):
        admin.call("admin.partitions", topic=name, partitions=3)
    with pytest.raises(ProgramError, match="TOPIC_ALREADY_EXISTS"):
        admin.call("create_topic", topic=name, partitions=1)

    admin.call("admin.alter_configs", topic=name, alters=[
        {"operation": "append", "name": "cleanup.policy", "value": "delete"},
        {"operation": "set", "name": "retention.ms", "value": "1234567"},
    ])  # fmt: skip
    configs = admin.call("admin.configs", topics=[name])
    assert set(configs) == {name, "1"}
    retention = configs[name]["retention.ms"]
    assert (retention["value"], retention["source"]) == ("1234567", "DYNAMIC_TOPIC_CONFIG")
    assert set(configs[name]["cleanup.policy"]["value"].split(",")) == {"compact", "delete"}
    assert configs[name]["max.message.bytes"]["source"] == "DEFAULT_CONFIG"
    # What tools look for, and other brokers lacked.
    assert {"num.partitions", "log.retention.ms", "advertised.listeners", "log.dirs"} <= set(configs["1"])
    admin.call("admin.alter_configs", topic=name, alters=[
        {"operation": "subtract", "name": "cleanup.policy", "value": "compact"},
        {"operation": "delete", "name": "retention.ms", "value": None},
    ])  # fmt: skip
    changed = admin.call("admin.configs", topics=[name])[name]
    assert changed["cleanup.policy"]["value"] == "delete"
    assert (changed["retention.ms"]["value"], changed["retention.ms"]["source"]) == ("604800000", "DEFAULT_CONFIG")
    with pytest.raises(ProgramError, match="INVALID_CONFIG"):
        admin.call("admin.alter_configs", topic=name,
                   alters=[{"operation": "set", "name": "retention.ms", "value": "soon"}])  # fmt: skip
    admin.call("admin.delete", topics=[name])
    assert "UNKNOWN_TOPIC_OR_PARTITION" in admin.call("admin.topics", topics=[name])[name]["error"]


def test_offsets_and_deleted_records(target: scenario.Broker, client: DrivenClient) -> None:
    admin, name = _Admin(client, target), scenario.free_name("offsets")
    admin.call("create_topic", topic=name, partitions=1)
    first_ms = int(time.time() * 1000) - 60_000
    # A batch for each record, and the largest timestamp in the middle.
    times = [first_ms + 1_000 * place for place in (0, 1, 2, 9, 4, 5)]
    producer = client.producer(target.bootstrap, compression="none", idempotent=True)
    for when in times:
        producer.send(name, scenario.Record(0, None, b"value", (), when))
        producer.flush()
    found = admin.call("admin.offsets", topic=name, timestamp_ms=first_ms + 1_500)
    assert found == {"start": {"0": 0}, "end": {"0": 6}, "max_timestamp": {"0": 3}, "timestamp": {"0": 2}}
    late = admin.call("admin.offsets", topic=name, timestamp_ms=first_ms + 5_500)
    assert late["timestamp"] == {"0": 3}
    # kadm turns "no such record" into the end offset.
    assert admin.call("admin.offsets", topic=name, timestamp_ms=first_ms + 60_000)["timestamp"] == {"0": 6}

    cluster = admin.call("admin.cluster", topics=[name])
    assert (cluster["controller"], cluster["brokers"]) == (1, [1])
    assert cluster["cluster_id"] and cluster["produce_version"] == 13
    assert cluster["sizes"][name]["0"] > 0
    assert cluster["last_sequences"] == [5]
    producer.close()

    assert admin.call("admin.delete", records={name: {"0": 4}}) == {"0": 4}
    left = admin.call("admin.offsets", topic=name, timestamp_ms=first_ms)
    # Kafka still gives offset 3, which is deleted, for the largest timestamp (README.md).
    assert left == {"start": {"0": 4}, "end": {"0": 6}, "max_timestamp": {"0": 3}, "timestamp": {"0": 4}}
    with pytest.raises(ProgramError, match="OFFSET_OUT_OF_RANGE"):
        admin.call("admin.delete", records={name: {"0": 7}})


def test_groups(target: scenario.Broker, client: DrivenClient) -> None:
    admin, name, group = _Admin(client, target), scenario.free_name("groups"), scenario.free_name("group")
    admin.call("create_topic", topic=name, partitions=scenario.PARTITIONS)
    producer = client.producer(target.bootstrap, compression="none", idempotent=True)
    for partition in range(scenario.PARTITIONS):
        producer.send(name, scenario.Record(partition, b"key", b"value", (), int(time.time() * 1000)))
    producer.flush()
    producer.close()
    consumer = client.consumer(target.bootstrap, group=group, protocol="cooperative")
    consumer.subscribe(name)
    scenario.read(consumer, scenario.PARTITIONS)
    assert consumer.commit()
    told = admin.call("admin.groups", groups=[group])[group]
    (member,) = told.pop("members")
    stable = {"protocol_type": "consumer", "protocol": "cooperative-sticky", "coordinator": 1,
              "listed_state": "Stable", "state": "Stable"}  # fmt: skip
    assert told == stable
    assert member["client_id"] == "compat-franz-go"
    assert member["assigned"] == {name: list(range(scenario.PARTITIONS))}
    with pytest.raises(ProgramError, match="NON_EMPTY_GROUP"):
        admin.call("admin.delete", groups=[group])
    with pytest.raises(ProgramError, match="GROUP_SUBSCRIBED_TO_TOPIC"):
        admin.call("admin.delete", offsets={group: {name: [0]}})
    consumer.close()

    empty = admin.call("admin.groups", groups=[group])[group]
    assert (empty["listed_state"], empty["state"], empty["members"]) == ("Empty", "Empty", [])
    admin.call("admin.delete", offsets={group: {name: [0]}})
    reader = client.consumer(target.bootstrap, group=group)
    assert reader.committed(name) == dict.fromkeys(range(1, scenario.PARTITIONS), 1)
    admin.call("admin.delete", groups=[group])
    assert reader.committed(name) == {}
    reader.close()


class _Admin:
    """Calls the operations of kadm, franz-go's admin client, by name."""

    def __init__(self, client: DrivenClient, target: scenario.Broker) -> None:
        self._program = client.program
        self._bootstrap = target.bootstrap

    def call(self, op: str, **args: object) -> Any:
        return self._program.call(op, bootstrap=self._bootstrap, **args)
