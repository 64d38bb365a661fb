"""Metadata responses reuse encoded pieces, with the same result as encoding each partition separately."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any, cast

import pytest
from hypothesis import given
from hypothesis import strategies as st

from klamm.kproto import errors
from klamm.kproto.codec import encode_struct
from klamm.kproto.messages.metadata import MetadataRequest, MetadataResponse
from klamm.kproto.request import RequestContext
from klamm.kproto.uuids import UNASSIGNED_DIR
from klamm.metadata.image.cluster import BrokerRegistration, ClusterImage, Endpoint
from klamm.metadata.image.partition import PartitionRegistration
from klamm.metadata.image.topics import TopicImage
from klamm.runtime.steps import Work, run_to_completion
from klamm.server.broker import Broker
from klamm.server.handlers import metadata

Partition = MetadataResponse.MetadataResponseTopic.MetadataResponsePartition

LISTENER = "PLAINTEXT"
HERE = {LISTENER: Endpoint(LISTENER, "localhost", 9092)}


def broker(broker_id: int, *, fenced: bool = False, listeners: dict[str, Endpoint] = HERE) -> BrokerRegistration:
    return BrokerRegistration(broker_id, 1, bytes(16), listeners, {}, None, fenced, False, ())


# Brokers 1 and 2 serve, 3 is fenced, 4 is on another listener, 5 is unknown.
CLUSTER = ClusterImage({1: broker(1), 2: broker(2), 3: broker(3, fenced=True), 4: broker(4, listeners={})}, {})


def registration(leader_epoch: int) -> PartitionRegistration:
    return PartitionRegistration(
        replicas=(1,),
        directories=(UNASSIGNED_DIR,),
        isr=(1,),
        removing_replicas=(),
        adding_replicas=(),
        leader=1,
        leader_recovery_state=0,
        leader_epoch=leader_epoch,
        partition_epoch=0,
    )


@st.composite
def registrations(draw: st.DrawFn) -> PartitionRegistration:
    replicas = tuple(draw(st.lists(st.integers(1, 5), min_size=1, max_size=3, unique=True)))
    return PartitionRegistration(
        replicas=replicas,
        directories=(UNASSIGNED_DIR,) * len(replicas),
        isr=replicas[: draw(st.integers(1, 3))],
        removing_replicas=(),
        adding_replicas=(),
        leader=draw(st.sampled_from([-1, *replicas])),
        leader_recovery_state=0,
        leader_epoch=draw(st.integers(0, 2)),
        partition_epoch=draw(st.integers(0, 9)),
    )


def broker_with(*topics: TopicImage) -> Broker:
    image = SimpleNamespace(cluster=CLUSTER, topics=SimpleNamespace(by_name={topic.name: topic for topic in topics}))
    state = SimpleNamespace(image=image, controller_id=1)
    return cast(Broker, SimpleNamespace(metadata=state, cluster_id="c", node_id=1, encoded_topics={}, is_lenient=False))


def respond(node: Broker, version: int) -> Work[MetadataResponse]:
    """Return the Metadata response for all topics."""
    request = MetadataRequest(topics=[] if version == 0 else None)
    return metadata.handle(node, RequestContext(3, version, "me", "", LISTENER, 1), request)


def described(partitions: dict[int, PartitionRegistration], version: int) -> list[Partition]:
    """Return a topic's partitions as a client decodes them."""
    raw = run_to_completion(respond(broker_with(TopicImage("t", b"t" * 16, partitions)), version)).encode(version)
    response = MetadataResponse.decode(raw, version)
    assert response.encode(version) == raw
    [topic] = response.topics
    return topic.partitions


@pytest.mark.parametrize("version", range(14))
@given(st.lists(st.tuples(registrations(), st.integers(1, 4)), max_size=6))
def test_pieces_make_the_whole(version: int, runs: list[tuple[PartitionRegistration, int]]) -> None:
    one_by_one = [registration for registration, count in runs for _ in range(count)]
    # Not in the order of the response, and with a gap.
    partitions = {index if index < 5 else index + 1: one for index, one in reversed(list(enumerate(one_by_one)))}
    expected = []
    for index, registration in sorted(partitions.items()):
        [alone] = described({index: registration}, version)
        assert alone.partition_index == index
        expected.append(alone)
    assert described(partitions, version) == expected


def partition(leader: int, *replicas: int) -> PartitionRegistration:
    return PartitionRegistration(
        replicas=replicas,
        directories=(UNASSIGNED_DIR,) * len(replicas),
        isr=replicas[:1],
        removing_replicas=(),
        adding_replicas=(),
        leader=leader,
        leader_recovery_state=0,
        leader_epoch=0,
        partition_epoch=0,
    )


def test_version_0_lists_only_available_nodes() -> None:
    [shown] = described({0: partition(1, 1, 3, 4)}, 0)
    assert (shown.error_code, shown.leader_id) == (errors.REPLICA_NOT_AVAILABLE, 1)
    assert (shown.replica_nodes, shown.isr_nodes) == ([1], [1])
    [shown] = described({0: partition(3, 3, 1)}, 0)
    assert (shown.error_code, shown.replica_nodes, shown.isr_nodes) == (errors.LEADER_NOT_AVAILABLE, [1], [])
    [shown] = described({0: partition(1, 1, 3, 4)}, 1)
    assert (shown.error_code, shown.replica_nodes) == (errors.NONE, [1, 3, 4])


@pytest.mark.parametrize(("topics", "partitions"), [(1000, 1), (1, 1000)])
def test_large_metadata_is_encoded_in_steps(topics: int, partitions: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """Each step encodes a limited number of topics and partitions."""
    encoded = 0

    def encode(*arguments: Any) -> bytes:
        nonlocal encoded
        encoded += 1
        return encode_struct(*arguments)

    monkeypatch.setattr(metadata, "encode_struct", encode)
    registered = {index: registration(leader_epoch=index) for index in range(partitions)}
    images = (TopicImage(f"steps-{number}", number.to_bytes(16, "big"), registered) for number in range(topics))
    work = respond(broker_with(*images), 12)
    longest, before = 0, 0
    while True:
        try:
            next(work)
        except StopIteration as done:
            assert len(done.value.topics) == topics
            break
        longest, before = max(longest, encoded - before), encoded
    assert encoded >= 1000
    assert longest <= 2 * metadata.TOPICS_PER_STEP


def test_brokers_of_one_process_keep_their_own_topics(monkeypatch: pytest.MonkeyPatch) -> None:
    """Several brokers can have different topics with the same name."""
    encoded: list[bytes] = []

    def encode(*arguments: Any) -> bytes:
        encoded.append(encode_struct(*arguments))
        return encoded[-1]

    monkeypatch.setattr(metadata, "encode_struct", encode)
    nodes = [
        broker_with(TopicImage("t", bytes([number] * 16), {0: registration(leader_epoch=number)})) for number in (1, 2)
    ]
    for node in (*nodes, *nodes):
        run_to_completion(respond(node, 12))
    first_time = len(encoded)
    run_to_completion(respond(nodes[0], 12))
    assert len(encoded) == first_time, "nothing is encoded again"
