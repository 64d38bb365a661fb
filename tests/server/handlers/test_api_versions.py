"""ApiVersions responses are cached, and always up to date."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from klamm.kproto import apis, errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse
from klamm.kproto.request import RequestContext
from klamm.server.broker import Broker
from klamm.server.handlers import api_versions


@pytest.fixture
def broker() -> Any:
    image = SimpleNamespace(offset=7, features={"metadata.version": 25})
    metadata = SimpleNamespace(image=image, kraft_version=1)
    listeners = SimpleNamespace(controller_names=("CONTROLLER",))
    config = SimpleNamespace(listeners=listeners)
    controller = SimpleNamespace(versions=None)
    broker: Any = Broker()
    broker.metadata, broker.config, broker.controller = metadata, config, controller
    broker.cluster_id, broker.node_id = "here", 2
    return broker


def quick(broker: Any, version: int, software: str = "lib", listener: str = "PLAINTEXT") -> bytes:
    request = ApiVersionsRequest(client_software_name=software, client_software_version="1.0")
    context = RequestContext(apis.API_VERSIONS, version, "me", "", listener, 1)
    answer = api_versions.handle_cached(broker, context, request.encode(version))
    assert answer == api_versions.handle(broker, context, request).encode(version)
    return answer


@pytest.mark.parametrize("version", range(6))
def test_every_change_is_seen(broker: Any, version: int) -> None:
    first = quick(broker, version)
    assert quick(broker, version) is first
    broker.metadata.image.offset = 8
    quick(broker, version)
    broker.metadata.image.features = {"metadata.version": 26}
    quick(broker, version)
    broker.metadata.kraft_version = 0
    quick(broker, version)
    assert quick(broker, version, listener="CONTROLLER") != first


def ranges(answer: bytes) -> dict[int, tuple[int, int]]:
    response = ApiVersionsResponse.decode(answer, 3)
    return {row.api_key: (row.min_version, row.max_version) for row in response.api_keys}


def test_only_what_an_older_controller_supports_is_advertised(broker: Any) -> None:
    """A forwarded request reaches the controller in the client's version."""
    own = ranges(quick(broker, 3))
    broker.controller.versions = {apis.CREATE_TOPICS: (2, 6), apis.ALTER_PARTITION_REASSIGNMENTS: (0, 0)}
    with_older = ranges(quick(broker, 3))
    assert own[apis.CREATE_TOPICS] == (2, 7) and with_older[apis.CREATE_TOPICS] == (2, 6)
    assert own[apis.ALTER_PARTITION_REASSIGNMENTS] == (0, 1)
    assert with_older[apis.ALTER_PARTITION_REASSIGNMENTS] == (0, 0)
    assert apis.UPDATE_FEATURES in own and apis.UPDATE_FEATURES not in with_older, "it has no such API"
    assert with_older[apis.PRODUCE] == own[apis.PRODUCE], "the broker's own"
    assert ranges(quick(broker, 3, listener="CONTROLLER"))[apis.CREATE_TOPICS] == (2, 7)
    broker.controller.versions = None
    assert ranges(quick(broker, 3)) == own


@pytest.mark.parametrize(
    ("cluster_id", "node_id", "code"),
    [
        (None, -1, errors.NONE),
        ("here", 2, errors.NONE),
        ("there", 2, errors.REBOOTSTRAP_REQUIRED),
        ("here", 1, errors.REBOOTSTRAP_REQUIRED),
        ("here", -2, errors.REBOOTSTRAP_REQUIRED),
        ("here", -1, errors.INVALID_REQUEST),
        (None, 2, errors.INVALID_REQUEST),
    ],
)
def test_clients_of_another_node_start_again(broker: Any, cluster_id: str | None, node_id: int, code: int) -> None:
    """Over time, an address can come to belong to another node or cluster (KIP-1242)."""
    request = ApiVersionsRequest(
        client_software_name="a", client_software_version="1", cluster_id=cluster_id, node_id=node_id
    )
    context = RequestContext(apis.API_VERSIONS, 5, "me", "", "PLAINTEXT", 1)
    body = request.encode(5)
    if code:
        with pytest.raises(KafkaError) as refused:
            api_versions.handle_cached(broker, context, body)
        assert refused.value.code == code
        return
    assert api_versions.handle_cached(broker, context, body)
    if cluster_id is not None:
        broker.node_id = 3  # nodes in one process share the cache
        with pytest.raises(KafkaError):
            api_versions.handle_cached(broker, context, body)


def test_software_is_checked_every_time(broker: Any) -> None:
    quick(broker, 3)
    for _ in range(2):
        with pytest.raises(KafkaError) as refused:
            quick(broker, 3, software="-bad-")
        assert refused.value.code == errors.INVALID_REQUEST


def test_the_number_of_cached_responses_is_bounded(broker: Any) -> None:
    answers = [quick(broker, 3, software=f"lib{number}") for number in range(1000)]
    kept = [quick(broker, 3, software=f"lib{number}") is answers[number] for number in reversed(range(1000))]
    assert 0 < sum(kept) <= 64
    assert quick(broker, 3, software="x" * 300) is not quick(broker, 3, software="x" * 300)
