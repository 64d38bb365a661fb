"""Dead-letter topics (KIP-1191). Their records are compared with Kafka's in `compat/kit/differential/cases`."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from compat.harness.waiting import wait_until
from klamm.kproto import compression, errors, records
from klamm.kproto.messages.fetch import FetchRequest, FetchResponse
from klamm.kproto.messages.incremental_alter_configs import (
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
)
from klamm.testing import Cluster
from klamm.testing.wire import WireClient
from tests.server.shares.share_member import (
    REJECT,
    RELEASE,
    ShareMember,
    begin_group,
    coordinator_of,
    produce,
    produce_batch,
    topic_id_of,
)


def letters(wire: WireClient, topic: str) -> list[tuple[int, bytes | None, str]]:
    """Return (offset, value, reason) for each record in a dead-letter topic, or nothing if it does not exist."""
    row = FetchRequest.FetchTopic
    wants = [row.FetchPartition(partition=0, fetch_offset=0, partition_max_bytes=1 << 24)]
    request = FetchRequest(max_wait_ms=0, topics=[row(topic=topic, partitions=wants)])
    found = wire.ask(request, 12, FetchResponse).responses[0].partitions[0]
    read = []
    for batch in records.batches(bytes(found.records or b"")):
        for record in records.iter_records(batch):
            headers: dict[str, Any] = dict(record.headers)
            offset, reason = headers["__dlq.errors.offset"], headers["__dlq.errors.message"]
            read.append((int(offset), record.value, reason.decode()))
    return read


class World:
    """A cluster with the topic t, and one member of a group with a dead-letter topic."""

    def __init__(self, cluster: Cluster, queue: str, **settings: str) -> None:
        self.wire = WireClient(cluster.bootstrap_servers, timeout_s=10)
        topic_id = topic_id_of(self.wire, "t")
        coordinator_of(self.wire, "g", topic_id)
        begin_group(self.wire, "g", topic_id, errors_deadletterqueue_topic_name=queue, **settings)
        self.member = ShareMember(self.wire, "g", topic_id)


@pytest.mark.settings("errors.deadletterqueue.auto.create.topics.enable", "errors.deadletterqueue.topic.name.prefix")
@pytest.mark.settings("errors.deadletterqueue.copy.record.enable", "errors.deadletterqueue.topic.name", of="group")
def test_a_topic_that_is_created_when_needed() -> None:
    config = {
        "errors.deadletterqueue.auto.create.topics.enable": "true",
        "errors.deadletterqueue.topic.name.prefix": "lost.",
    }
    with Cluster(config=config) as cluster:
        cluster.create_topic("t")
        world = World(
            cluster, "lost.t", errors_deadletterqueue_copy_record_enable="true", share_delivery_count_limit="2"
        )
        produce(world.wire, "t", 3)
        assert world.member.fetch() == [(0, 2, 1)]
        assert world.member.acknowledge(1, 1, REJECT) == errors.NONE
        assert world.member.acknowledge(2, 2, RELEASE) == errors.NONE
        assert world.member.fetch() == [(2, 2, 2)]
        assert world.member.acknowledge(2, 2, RELEASE) == errors.NONE
        expected = [
            (1, b"1", "Offset rejected by client."),
            (2, b"2", "Offset delivery count exceeded the threshold."),
        ]
        wait_until(lambda: sorted(letters(world.wire, "lost.t")) == expected, lambda: letters(world.wire, "lost.t"))
        world.wire.close()


@pytest.mark.settings("errors.deadletterqueue.group.enable", of="topic")
@pytest.mark.parametrize("is_enabled", [False, True])
def test_topics_must_allow_it(is_enabled: bool, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("WARNING", "klamm")
    with Cluster() as cluster:
        cluster.create_topic("t")
        config = {"errors.deadletterqueue.group.enable": "true"} if is_enabled else {}
        cluster.create_topic("dlq.t", config=config)
        world = World(cluster, "dlq.t")
        produce(world.wire, "t", 1)
        assert world.member.fetch() == [(0, 0, 1)]
        assert world.member.acknowledge(0, 0, REJECT) == errors.NONE
        if is_enabled:
            wait_until(lambda: len(letters(world.wire, "dlq.t")) == 1)
            assert letters(world.wire, "dlq.t")[0][1] is None  # without a copy
        else:
            wait_until(lambda: "does not have errors.deadletterqueue.group.enable=true" in caplog.text)
            assert letters(world.wire, "dlq.t") == []
        world.wire.close()


def test_each_record_is_written_once() -> None:
    """This holds even if the member leaves immediately and its group drops the partition."""
    with Cluster() as cluster:
        cluster.create_topic("t")
        cluster.create_topic("dlq.t", config={"errors.deadletterqueue.group.enable": "true"})
        world = World(cluster, "dlq.t")
        produce(world.wire, "t", 2)
        for offset in (0, 1):
            assert world.member.fetch()[0][:2] == (offset, 1)
            assert world.member.acknowledge(offset, offset, REJECT) == errors.NONE
            world.member.leave()
            wait_until(lambda n=offset: len(letters(world.wire, "dlq.t")) > n)
        assert world.member.fetch(max_wait_ms=100) == []
        assert [offset for offset, _, _ in letters(world.wire, "dlq.t")] == [0, 1]
        world.wire.close()


def test_another_leader_writes_what_is_missing(tmp_path: Path) -> None:
    """The topic is created only after a restart: until then, its records wait."""
    config = {"errors.deadletterqueue.auto.create.topics.enable": "true", "default.replication.factor": "2"}
    with Cluster(config=config, data_dir=str(tmp_path), process=True) as cluster:
        cluster.create_topic("t", replication_factor=1)
        world = World(cluster, "dlq.t")
        produce(world.wire, "t", 2)
        assert world.member.fetch() == [(0, 1, 1)]
        assert world.member.acknowledge(0, 1, REJECT) == errors.NONE
        world.wire.close()
        (node,) = cluster.nodes.values()
        node.kill()
        node.start()
        cluster.create_topic("dlq.t", replication_factor=1, config={"errors.deadletterqueue.group.enable": "true"})
        with WireClient(cluster.bootstrap_servers, timeout_s=10) as wire:
            member = ShareMember(wire, "g", topic_id_of(wire, "t"), "b")
            assert member.fetch(max_wait_ms=100) == []
            wait_until(lambda: [offset for offset, _, _ in letters(wire, "dlq.t")] == [0, 1])


ENABLED = {"errors.deadletterqueue.group.enable": "true"}


def rejected(world: World, sizes: list[int], keys: bytes | None = None) -> None:
    """Produce one compressed batch with values of these sizes, and reject it. A 0 in `keys` means no key."""
    rows = [records.Record(n, 1, b"k" if keys and keys[n] else None, b"v" * size) for n, size in enumerate(sizes)]
    produce_batch(world.wire, "t", records.build_batch(rows, compression=compression.GZIP))
    ((first, last, _),) = world.member.fetch(max_wait_ms=5000)
    assert world.member.acknowledge(first, last, REJECT) == errors.NONE


def copied_sizes(world: World, count: int) -> list[tuple[int, int | None]]:
    """Wait until dlq.t has `count` records, and return each one's offset and copied size."""
    wait_until(lambda: len(letters(world.wire, "dlq.t")) >= count, lambda: len(letters(world.wire, "dlq.t")))
    return [(offset, None if value is None else len(value)) for offset, value, _ in letters(world.wire, "dlq.t")]


@pytest.mark.parametrize(
    ("broker", "topic", "sizes", "without_copy"),
    [
        ({}, {"max.message.bytes": "100000"}, [1000] * 200, []),
        ({}, {"max.message.bytes": "400"}, [10, 10, 500, 10], [2]),
        ({"message.max.bytes": "20000"}, {}, [9000, 9000, 9000, 30000, 19000], [3]),
        ({}, {}, [400_000, 700_000, 10, 2_000_000, 10], [3]),
        ({}, {"max.message.bytes": "3000000"}, [10, 2_000_000, 10], []),
        ({}, {"max.message.bytes": "3000000", "segment.bytes": "1048576"}, [10, 2_000_000, 10], [1]),
        ({}, {}, [10, 17_000_000], [0, 1]),
        ({"klamm.lenient": "false"}, {}, [10, 2_000_000, 10], [0, 1, 2]),
        ({"klamm.lenient": "false"}, {"max.message.bytes": "3000000"}, [10, 2_000_000, 10], []),
    ],
)
def test_batches_fit_the_topic(
    broker: dict[str, str], topic: dict[str, str], sizes: list[int], without_copy: list[int]
) -> None:
    with Cluster(config=broker) as cluster:
        cluster.create_topic("t")
        cluster.create_topic("dlq.t", config={**ENABLED, **topic})
        world = World(cluster, "dlq.t", errors_deadletterqueue_copy_record_enable="true")
        rejected(world, sizes)
        expected = [(offset, None if offset in without_copy else size) for offset, size in enumerate(sizes)]
        assert copied_sizes(world, len(sizes)) == expected
        world.wire.close()


def test_a_limit_that_is_changed_while_the_group_runs() -> None:
    with Cluster() as cluster:
        cluster.create_topic("t")
        cluster.create_topic("dlq.t", config=ENABLED)
        world = World(cluster, "dlq.t", errors_deadletterqueue_copy_record_enable="true")
        rejected(world, [5000, 5000])
        assert copied_sizes(world, 2) == [(0, 5000), (1, 5000)]
        row = IncrementalAlterConfigsRequest.AlterConfigsResource
        limit = row.AlterableConfig(name="message.max.bytes", config_operation=0, value="3000")
        request = IncrementalAlterConfigsRequest(
            resources=[row(resource_type=4, resource_name="", configs=[limit])], validate_only=False
        )
        assert not world.wire.ask(request, 1, IncrementalAlterConfigsResponse).responses[0].error_code
        rejected(world, [2000, 5000, 2000])
        assert copied_sizes(world, 5)[2:] == [(2, 2000), (3, None), (4, 2000)]
        world.wire.close()


def test_a_refused_record_does_not_take_others_with_it(caplog: pytest.LogCaptureFixture) -> None:
    """A compacted topic needs keys."""
    caplog.set_level("WARNING", "klamm")
    with Cluster() as cluster:
        cluster.create_topic("t")
        cluster.create_topic("dlq.t", config={**ENABLED, "cleanup.policy": "compact"})
        world = World(cluster, "dlq.t", errors_deadletterqueue_copy_record_enable="true")
        rejected(world, [1, 2, 3, 4, 5], keys=bytes([1, 1, 0, 1, 1]))
        assert copied_sizes(world, 4) == [(0, 1), (1, 2), (3, 4), (4, 5)]
        wait_until(lambda: "cannot write 1 records of t-0" in caplog.text)
        world.wire.close()
