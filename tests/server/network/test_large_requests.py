"""No request blocks the event loop, however many elements it has. Every served API with an array gets a long one.

The requests are generated from the schemas, so APIs added later are covered too.
"""

from __future__ import annotations

import asyncio
import logging
import selectors
import socket
import struct
from collections.abc import Iterator
from typing import Any

import pytest

from klamm.kproto import apis, errors
from klamm.kproto.catalog import message_class
from klamm.kproto.codec import decode_in_steps, encode_in_steps
from klamm.kproto.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse
from klamm.kproto.messages.create_topics import CreateTopicsRequest, CreateTopicsResponse
from klamm.kproto.messages.delete_topics import DeleteTopicsRequest, DeleteTopicsResponse
from klamm.kproto.messages.describe_groups import DescribeGroupsRequest
from klamm.kproto.messages.describe_quorum import DescribeQuorumRequest, DescribeQuorumResponse
from klamm.kproto.messages.header import RequestHeader
from klamm.kproto.messages.incremental_alter_configs import (
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
)
from klamm.kproto.messages.metadata import MetadataRequest, MetadataResponse
from klamm.kproto.schema import Field, Message, Struct
from klamm.runtime import steps
from klamm.runtime.steps import run_to_completion
from klamm.server.network import event_loop
from klamm.server.network.api_table import served_apis
from klamm.server.network.routes import Route, find_route
from klamm.testing import Cluster
from klamm.testing.wire import WireClient
from tests.loop_watchdog import LoopHeld, LoopWatchdog

QUORUM = DescribeQuorumRequest.TopicData(
    topic_name="__cluster_metadata",
    partitions=[DescribeQuorumRequest.TopicData.PartitionData(partition_index=0)],
)
ELEMENTS = 20_000
LIMIT_MS = 40
"""Here each step runs in its own event loop iteration and takes about 0.2 ms.

A loop over all elements takes up to 20 ms on a busy machine, and a request decoded, handled and encoded in one go takes
100 ms or more.
"""
VALUES = {
    "acks": 1, "resource_type": 2, "num_partitions": -1, "replication_factor": -1, "validate_only": True,
    "allow_auto_topic_creation": False,
    "timeout_ms": 20_000, "upgrade_type": 1, "count": 2, "endpoint_type": 1, "pattern_type": 3, "operation": 3,
    "permission_type": 3, "pattern_type_filter": 3, "resource_type_filter": 2, "session_timeout_ms": 10_000,
}  # fmt: skip
"""Values that pass the handlers' initial validation, by field name."""


def arrays(struct_: type[Struct], version: int) -> Iterator[tuple[str, ...]]:
    """Yield the path of field names to each array in a message."""
    for field in struct_.__schema__.fields:
        if field.exists_in(version) and field.array:
            yield (field.name,)
            if field.struct is not None:
                yield from ((field.name, *rest) for rest in arrays(field.struct, version))


def filled(struct_: type[Struct], version: int, path: tuple[str, ...], number: int = 0) -> Any:
    """Return a message with one element in each array but many at `path`, half of which are duplicates."""
    made = struct_()
    for field in struct_.__schema__.fields:
        if not field.exists_in(version) or field.tag >= 0:
            continue
        is_on_path = path[:1] == (field.name,)
        if field.array:
            numbers = [i * (i % 2) for i in range(ELEMENTS)] if path == (field.name,) else [0]
            rest = path[1:] if is_on_path else ()
            setattr(made, field.name, [element(field, version, rest, i) for i in numbers])
        elif field.name in VALUES:
            setattr(made, field.name, VALUES[field.name])
        elif field.type in ("string", "int32") and number:
            setattr(made, field.name, element(field, version, (), number))
    return made


def element(field: Field, version: int, path: tuple[str, ...], number: int) -> Any:
    if field.struct is not None:
        return filled(field.struct, version, path, number)
    return {"string": f"t{number}", "uuid": number.to_bytes(16), "bytes": b""}.get(field.type, number % 100)


def is_alike(key: int) -> bool:
    """Return whether a controller listener serves an API in the same way as a broker listener."""
    on_broker, on_controller = find_route(key, apis.BROKER), find_route(key, apis.CONTROLLER)
    return on_broker is not None and on_controller is not None and on_broker.handle is on_controller.handle


CASES = [
    pytest.param(kind, api.key, path, id=f"{place}-{api.name}-{'.'.join(path)}")
    for kind, place in ((apis.BROKER, "broker"), (apis.CONTROLLER, "controller"))
    for api in served_apis(kind)
    if kind == apis.BROKER or not is_alike(api.key)
    for path in arrays(message_class(f"{api.name}Request"), api.high)
]


@pytest.fixture(scope="module")
def addresses() -> Iterator[dict[int, str]]:
    """A node's listener addresses by type. The node runs on asyncio's own loop, which can be monitored."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(event_loop, "new_event_loop", asyncio.new_event_loop)
        patch.setattr(steps, "MS_PER_TURN", 0)
        with Cluster() as cluster:
            cluster.create_topic("t0", partitions=2)
            with WireClient(cluster.bootstrap_servers) as client:
                (node,) = client.ask(DescribeQuorumRequest(topics=[QUORUM]), 2, DescribeQuorumResponse).nodes
            (listener,) = node.listeners
            yield {apis.BROKER: cluster.bootstrap_servers, apis.CONTROLLER: f"{listener.host}:{listener.port}"}


def frame(route: Route, request: Message) -> bytes:
    """Encode a request, including its size prefix."""
    api = route.api
    header = RequestHeader(request_api_key=api.key, request_api_version=api.high, correlation_id=1, client_id="x")
    data = header.encode(api.request_header_version(api.high)) + request.encode(api.high)
    return struct.pack(">i", len(data)) + data


def ask(address: str, data: bytes) -> int:
    """Send a request, and return the response size or 0 if the connection is closed."""
    host, _, port = address.rpartition(":")
    with socket.create_connection((host, int(port)), timeout=60) as client:
        client.sendall(data)
        size = client.recv(4, socket.MSG_WAITALL)
        left = int.from_bytes(size)
        while left and (part := client.recv(min(left, 1 << 20))):
            left -= len(part)
        return int.from_bytes(size)


def warm_up(route: Route) -> None:
    """Compile the codecs, which happens once."""
    version = route.api.high
    run_to_completion(decode_in_steps(route.request, filled(route.request, version, ()).encode(version), 0, version))
    run_to_completion(encode_in_steps(route.response(), [], version))


@pytest.mark.parametrize(("kind", "key", "path"), CASES)
@pytest.mark.soak("measures time, so it needs a quiet machine")
def test_it_holds_nobody_up(addresses: dict[int, str], kind: int, key: int, path: tuple[str, ...]) -> None:
    route = find_route(key, kind)
    assert route is not None
    short, long = (frame(route, filled(route.request, route.api.high, way)) for way in ((), path))
    warm_up(route)
    ask(addresses[kind], short)
    # Retry: a step that is really too long fails every time, while other processes disturb only one run.
    for is_last in (False, False, True):
        try:
            with LoopWatchdog(limit_ms=LIMIT_MS):
                ask(addresses[kind], long)
            return
        except LoopHeld:
            if is_last:
                raise


def test_others_are_served_meanwhile() -> None:
    """Counts the responses that another client gets while a long request is being served."""
    names = DescribeGroupsRequest(groups=[f"g{i}" for i in range(50_000)])
    route = find_route(apis.DESCRIBE_GROUPS, apis.BROKER)
    assert route is not None
    with Cluster(process=True) as cluster:  # in this process, the client would often wait for the GIL
        host, _, port = cluster.bootstrap_servers.rpartition(":")
        with socket.create_connection((host, int(port)), timeout=60) as client, WireClient(f"{host}:{port}") as other:
            client.sendall(frame(route, names))
            served, selector = 0, selectors.DefaultSelector()
            selector.register(client, selectors.EVENT_READ)
            while not selector.select(0):
                other.ask(ApiVersionsRequest(), 0, ApiVersionsResponse)
                served += 1
            selector.close()
            assert served > 20


@pytest.mark.soak("measures time, so it needs a quiet machine")
def test_thousands_of_topics_are_created_and_deleted(addresses: dict[int, str]) -> None:
    """The topics are really created: their records form one transaction, and their files are created in steps."""
    row = CreateTopicsRequest.CreatableTopic
    names = [f"many{i}" for i in range(2000)]
    topics = [row(name=name, num_partitions=1, replication_factor=1, assignments=[], configs=[]) for name in names]
    creation, deletion = CreateTopicsRequest(topics=topics, timeout_ms=60_000), DeleteTopicsRequest(timeout_ms=60_000)
    deletion.topics = [DeleteTopicsRequest.DeleteTopicState(name=name, topic_id=bytes(16)) for name in names]
    with WireClient(addresses[apis.BROKER], timeout_s=60) as client:
        with LoopWatchdog(limit_ms=100):
            created = client.ask(creation, 7, CreateTopicsResponse).topics
        assert [(topic.name, topic.error_code) for topic in created] == [(name, 0) for name in names]
        listed = client.ask(MetadataRequest(topics=None), 12, MetadataResponse).topics
        assert {topic.name for topic in listed} >= set(names)
        assert {row.error_code for row in client.ask(deletion, 6, DeleteTopicsResponse).responses} == {0}
        listed = client.ask(MetadataRequest(topics=None), 12, MetadataResponse).topics
        assert not {topic.name for topic in listed} & set(names)


def test_long_names_in_errors_do_not_close_the_connection(addresses: dict[int, str]) -> None:
    row = CreateTopicsRequest.CreatableTopic
    topic = row(name="x" * 32767, num_partitions=1, replication_factor=1, assignments=[], configs=[])
    with WireClient(addresses[apis.BROKER]) as client:
        (result,) = client.ask(CreateTopicsRequest(topics=[topic], timeout_ms=1), 7, CreateTopicsResponse).topics
        assert result.error_code == errors.INVALID_TOPIC_EXCEPTION
        assert result.error_message is not None
        assert result.error_message.startswith("Topic name is invalid: the length of 'xxx")


def test_changes_without_effect_are_logged(addresses: dict[int, str], caplog: pytest.LogCaptureFixture) -> None:
    resource = IncrementalAlterConfigsRequest.AlterConfigsResource
    change = resource.AlterableConfig(name="local.retention.ms", config_operation=0, value="5")
    request = IncrementalAlterConfigsRequest(
        resources=[resource(resource_type=2, resource_name="t0", configs=[change])], validate_only=False
    )
    with caplog.at_level(logging.WARNING, "klamm"), WireClient(addresses[apis.BROKER]) as client:
        (result,) = client.ask(request, 1, IncrementalAlterConfigsResponse).responses
    assert result.error_code == 0
    assert any(line.startswith("settings of topic t0: local.retention.ms has no effect") for line in caplog.messages)
