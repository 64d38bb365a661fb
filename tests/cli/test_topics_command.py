"""`klamm topics` against a broker, and against one that refers to the controller; `klamm ready`."""

from __future__ import annotations

import json
import socket
import threading
from collections.abc import Iterator

import pytest

from compat.harness.ports import free_port
from klamm.cli.main import main
from klamm.kproto import errors
from klamm.kproto.messages.create_topics import CreateTopicsRequest, CreateTopicsResponse
from klamm.kproto.messages.delete_topics import DeleteTopicsRequest, DeleteTopicsResponse
from klamm.kproto.messages.metadata import MetadataRequest, MetadataResponse
from klamm.kproto.schema import Message
from klamm.testing import Cluster
from tests.cli.fake_broker import FakeBroker


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster() as running:
        yield running


def test_topics_from_creation_to_deletion(cluster: Cluster, capsys: pytest.CaptureFixture[str]) -> None:
    server = ["--bootstrap-server", f"127.0.0.1:1, {cluster.bootstrap_servers}"]

    def run(*arguments: str) -> tuple[int, str]:
        status = main(["topics", *arguments, *server])
        return status, capsys.readouterr().out

    settings = ["--config", "cleanup.policy=compact", "--config", "retention.ms=5"]
    assert run("create", "orders", "payments", "--partitions", "2", *settings)[0] == 0
    assert run("list") == (0, "orders\npayments\n")
    status, out = run("describe", "orders", "--json")
    (topic,) = json.loads(out)
    assert (status, topic["name"], topic["config"]) == (0, "orders", {"cleanup.policy": "compact", "retention.ms": "5"})
    assert [(one["index"], one["leader_id"], one["isr"]) for one in topic["partitions"]] == [(0, 1, [1]), (1, 1, [1])]
    status, out = run("describe")
    assert (status, out.count("cleanup.policy=compact"), out.count("in sync")) == (0, 2, 2)
    table = ["  partition  leader  replicas  in sync", "  0          1       1         1"]
    assert run("describe", "orders", "--no-offsets")[1].splitlines()[3:5] == table
    assert run("create", "orders", "--if-not-exists") == (0, "orders: exists already, 2 partitions, 1 replica\n")
    assert run("delete", "orders", "payments") == (0, "orders: deleted\npayments: deleted\n")
    assert run("delete", "orders", "--if-exists")[0] == 0
    assert run("list", "--json") == (0, "[]\n")


@pytest.mark.parametrize(
    ("arguments", "status", "message"),
    [
        (["create", "there"], 1, "klamm: there: TOPIC_ALREADY_EXISTS: "),
        (["create", "a b"], 1, "klamm: a b: INVALID_TOPIC_EXCEPTION: "),
        (
            ["create", "new", "--config", "no.such=1"],
            1,
            "klamm: new: INVALID_CONFIG: Unknown topic config name: no.such",
        ),
        (["create", "new", "--replication-factor", "2"], 1, "klamm: new: INVALID_REPLICATION_FACTOR: "),
        (["describe", "missing"], 1, "klamm: UNKNOWN_TOPIC_OR_PARTITION: topic missing does not exist"),
        (["delete", "missing"], 1, "klamm: missing: UNKNOWN_TOPIC_OR_PARTITION: "),
        (["list", "--bootstrap-server", "127.0.0.1:1"], 2, "klamm: no broker responds: 127.0.0.1:1: "),
        (["list", "--bootstrap-server", "127.0.0.1"], 2, "klamm: --bootstrap-server must be a list of host:port"),
    ],
)
def test_what_is_refused(
    cluster: Cluster, capsys: pytest.CaptureFixture[str], arguments: list[str], status: int, message: str
) -> None:
    if "there" not in cluster.topics():
        cluster.create_topic("there")
    assert main(["topics", arguments[0], "--bootstrap-server", cluster.bootstrap_servers, *arguments[1:]]) == status
    written = capsys.readouterr()
    assert written.err.startswith(message)
    assert len(written.err.splitlines()) == 1
    assert written.out == ""


@pytest.mark.parametrize(
    "arguments",
    [
        ["create", "a", "--partitions", "0"],
        ["create", "a", "--config", "novalue"],
        ["list", "--timeout", "nan"],
        ["create"],
        [],
    ],
)
def test_invalid_arguments(arguments: list[str]) -> None:
    with pytest.raises(SystemExit) as ended:
        main(["topics", *arguments])
    assert ended.value.code == 2


def test_requests_go_to_the_controller_that_the_metadata_names() -> None:
    """Brokers of ZooKeeper-based clusters do not forward these requests."""
    versions = {18: (0, 2), 3: (0, 8), 19: (0, 4), 20: (0, 3), 32: (0, 2)}
    addresses: list[str] = []

    def metadata(request: MetadataRequest) -> Message:
        hosts = [address.split(":") for address in addresses]
        brokers = [
            MetadataResponse.MetadataResponseBroker(node_id=number, host=host, port=int(port))
            for number, (host, port) in enumerate(hosts)
        ]
        topic = MetadataResponse.MetadataResponseTopic
        rows = [topic(error_code=errors.UNKNOWN_TOPIC_OR_PARTITION, name=t.name, partitions=[]) for t in request.topics]
        return MetadataResponse(brokers=brokers, controller_id=1, topics=rows)

    def answer(number: int, request: Message) -> Message:
        if isinstance(request, MetadataRequest):
            return metadata(request)
        if isinstance(request, DeleteTopicsRequest):
            (name,) = request.topic_names
            code = errors.NONE if number == 1 else errors.NOT_CONTROLLER
            return DeleteTopicsResponse(
                responses=[DeleteTopicsResponse.DeletableTopicResult(name=name, error_code=code)]
            )
        assert isinstance(request, CreateTopicsRequest)
        code = errors.POLICY_VIOLATION if number == 1 else errors.NOT_CONTROLLER
        result = CreateTopicsResponse.CreatableTopicResult(name=request.topics[0].name, error_code=code)
        return CreateTopicsResponse(topics=[result])

    with (
        FakeBroker(versions, lambda request, _: answer(0, request)) as broker,
        FakeBroker(versions, lambda request, _: answer(1, request)) as controller,
    ):
        addresses += [broker.address, controller.address]
        assert main(["topics", "delete", "orders", "--bootstrap-server", broker.address]) == 0
        assert main(["topics", "create", "orders", "--bootstrap-server", broker.address]) == 1
        assert [type(request) for request, _ in controller.requests] == [DeleteTopicsRequest, CreateTopicsRequest]


def test_ready_waits_for_the_broker(capsys: pytest.CaptureFixture[str]) -> None:
    port = free_port()
    statuses: list[int] = []
    waiting = threading.Thread(
        target=lambda: statuses.append(main(["ready", "--bootstrap-server", f"127.0.0.1:{port}", "--timeout", "60"]))
    )
    waiting.start()
    with Cluster(port=port):
        waiting.join()
    assert statuses == [0]
    assert capsys.readouterr().out == f"127.0.0.1:{port} is ready\n"


def test_ready_ends_with_the_reason(cluster: Cluster, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["ready", "--bootstrap-server", "127.0.0.1:1", "--timeout", "0.3"]) == 1
    assert capsys.readouterr().err == "klamm: not ready after 0.3 s: 127.0.0.1:1: Connection refused\n"
    assert main(["ready", "--bootstrap-server", cluster.bootstrap_servers, "--brokers", "2", "--timeout", "0"]) == 1
    assert "knows of 1 of 2 brokers" in capsys.readouterr().err
    with socket.create_server(("127.0.0.1", 0)) as silent:  # accepts connections, and never responds
        address = f"127.0.0.1:{silent.getsockname()[1]}"
        assert main(["ready", "--bootstrap-server", address, "--timeout", "1"]) == 1
    assert "no response in time" in capsys.readouterr().err
