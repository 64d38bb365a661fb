"""The new nodes of a hand-over: their settings, their folder, and that they can join. All nodes are klamm."""

import argparse
import asyncio
import os
import signal
import socket
import sys
from contextlib import contextmanager
from unittest.mock import patch

import pytest

from compat.harness.waiting import wait_until
from klamm.cli import connecting
from klamm.cli.cluster import new_node_options
from klamm.client import configs
from klamm.client.cluster import describe_cluster, describe_quorum
from klamm.client.operation import FindCoordinator
from klamm.client.wire_client import WireClient
from klamm.handover import new_nodes
from klamm.kproto.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse
from klamm.metadata.node_metadata import MetadataNode
from klamm.presets.token_issuer import key_set
from klamm.server.config.authorizer_settings import OPEN_BY_DEFAULT, STANDARD_AUTHORIZER
from klamm.server.config.listener_settings import jaas_config
from klamm.server.config.sources.environment import JAAS_FILE
from klamm.server.config.unsupported import SIGNED_TOKENS
from klamm.testing import Cluster
from tests.cli.commands import started

PEOPLE = "User:ANONYMOUS;User:CN=Zoë\\, 中"


@pytest.fixture(autouse=True)
def in_own_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def parse_arguments(*arguments):
    parser = argparse.ArgumentParser()
    connecting.add_server_argument(parser)
    new_node_options.add_arguments(parser)
    parser.add_argument("--to", default="kafka")
    parser.add_argument("--dir")
    parser.add_argument("--replication-factor", type=int)
    return parser.parse_args(arguments)


def connect(server, *arguments):
    return connecting.open_client(
        connecting.parse_bootstrap(server), connecting.access_of(parse_arguments(*arguments)), 10
    )


def designed(server, *arguments):
    options = new_node_options.options_from(parse_arguments(*arguments))
    with connect(server, *arguments) as client:
        state = client.run(describe_cluster())
        return new_nodes.design(client, state, [node.node_id for node in state.nodes], options), options


def alter(cluster, broker, **changes):
    """Change dynamic settings, and wait until the broker shows them."""
    changes = {name.replace("_", "."): text for name, text in changes.items()}
    with connect(cluster.bootstrap_servers) as client:
        client.run(configs.alter_configs(configs.BROKER, broker, changes.items()))

        def shown():
            entries = client.run(configs.describe_configs(configs.BROKER, [broker]))[broker]
            return changes.items() <= {entry.name: entry.value for entry in entries}.items()

        wait_until(shown, "the changed settings")


def one(sentences, words):
    assert len([each for each in sentences if words in each]) == 1, sentences


@contextmanager
def running(target, options):
    new_nodes.write(target, options)
    nodes = new_nodes.read(options, target.cluster_id)
    try:
        for node in nodes:
            new_nodes.ensure_running(node, options, target.cluster_id)
        yield nodes
    finally:
        for node in nodes:
            if new_nodes.failure(node) is None:
                os.kill(pid_of(node), signal.SIGTERM if sys.platform == "win32" else signal.SIGKILL)


def pid_of(node):
    return int((node.config.parent / "pid").read_text())


def await_broker(client, node):
    def has_joined():
        assert new_nodes.failure(node) is None
        return node.node_id in [broker.node_id for broker in client.metadata().brokers]

    wait_until(has_joined, "the new broker")


@pytest.fixture(scope="module")
def plain():
    with Cluster() as cluster:
        yield cluster.bootstrap_servers


def test_settings_in_effect_are_taken_over(tmp_path):
    settings = {
        "log.retention.hours": "-1", "broker.rack": " é\\=1", "num.partitions": "3", "log.segment.bytes": "2000000",
        "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer", "super.users": PEOPLE,
        "metric.reporters": "com.example.Reporter", "zookeeper.connect": "zk:2181",
        "max.decompressed.message.bytes": "9000000", "offsets.topic.num.partitions": "3",
    }  # fmt: skip
    with Cluster(config=settings) as cluster:
        alter(cluster, "1", log_segment_bytes="3000000", leader_replication_throttled_rate="1000")
        alter(cluster, "", log_retention_bytes="77")
        missing, _ = designed(cluster.bootstrap_servers)
        one(missing.obstacles, "do not show the value of super.users: name the file of an old node with --old-config")
        (tmp_path / "old").write_text("num.partitions=9\nsuper.users=" + PEOPLE.replace("\\", "\\\\"), "utf-8")
        target, options = designed(cluster.bootstrap_servers, "--old-config", "old", "--kafka-release", "4.2")
        alter(cluster, "", log_segment_bytes="4000000")
        one(designed(cluster.bootstrap_servers)[0].obstacles, "broker 1 has its own dynamic log.segment.bytes")
    assert target.obstacles == []
    new_nodes.write(target, options)
    (node,) = new_nodes.read(options, target.cluster_id)
    assert node == target.nodes[0] and node.config.read_bytes().isascii()
    assert sys.platform == "win32" or node.config.stat().st_mode & 0o077 == 0
    left = ["metric.reporters", "zookeeper.connect", "max.decompressed.message.bytes"]
    expected = {name: text for name, text in settings.items() if name not in left}
    expected |= {"log.segment.bytes": "3000000", "authorizer.class.name": STANDARD_AUTHORIZER}
    assert {name: node.settings.get(name) for name in expected} == expected
    assert "log.retention.bytes" not in node.settings
    for name in (*left, "leader.replication.throttled.rate"):
        assert name not in node.settings
        one(target.notes, f"{name} stays behind")


def test_internal_topics_count_as_they_are(tmp_path):
    def find_coordinator():
        yield FindCoordinator("g", is_creating=True)

    with (
        Cluster(config={"offsets.topic.num.partitions": "2"}, data_dir="d") as first,
        connect(first.bootstrap_servers) as client,
    ):
        client.run(find_coordinator())
    with Cluster(data_dir="d") as cluster:
        assert designed(cluster.bootstrap_servers)[0].nodes[0].settings["offsets.topic.num.partitions"] == "2"


def test_roles_addresses_and_replicas(plain):
    target, options = designed(plain, "--brokers", "2", "--controllers", "1", "--override", "3:broker.rack=b")
    assert [(node.node_id, node.roles) for node in target.nodes] == [
        (2, ["broker"]),
        (3, ["broker"]),
        (4, ["controller"]),
    ]
    assert [node.settings.get("broker.rack") for node in target.nodes] == [None, "b", None]
    one(target.notes, "new topics still get one replica")
    own = "{}:{}".format(*target.nodes[2].controller_listener[1:])
    assert len({target.nodes[0].address, target.nodes[1].address, own, plain, *target.old_controllers}) == 5
    new_nodes.write(target, options)

    def servers():
        return {node.settings["controller.quorum.bootstrap.servers"] for node in new_nodes.read(options, None)}

    assert servers() == {f"{own},{target.old_controllers[0]}"}
    new_nodes.forget_old_controllers(target.nodes, options)
    assert servers() == {own}
    target, options = designed(plain, "--to=klamm", "--brokers=3", "--replication-factor=3", "--registry=9000")
    settings = target.nodes[0].settings
    assert (settings["default.replication.factor"], settings["transaction.state.log.min.isr"]) == ("3", "2")
    assert [new_nodes.commands(node, options, "id")[1][-4:] for node in target.nodes] == ["9000", "9001", "9002"]


def test_brokers_that_differ():
    with Cluster(brokers=2) as cluster:
        alter(cluster, "2", log_retention_ms="5000", message_max_bytes="99999")
        target, _ = designed(cluster.bootstrap_servers)
        assert target.obstacles == [
            "log.retention.ms differs between the brokers (the default on 1, 5000 on 2): choose one value with "
            "--override log.retention.ms=VALUE"
        ]
        one(target.notes, "message.max.bytes differs")
        assert [node.settings.get("message.max.bytes") for node in target.nodes] == [None, "99999"]
        target, _ = designed(cluster.bootstrap_servers, "--override", "log.retention.ms=-1", "--brokers", "1")
    assert target.obstacles == [] and target.nodes[0].settings["offsets.topic.replication.factor"] == "1"
    one(target.notes, "lowered to 1, the number of new brokers: default.replication.factor")


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        ("--override num.partition=2", "node 2 would not start: num.partition: unknown broker setting; did you mean"),
        ("--override 7:broker.rack=a", "--override names node 7, but the new nodes are 2"),
        ("--override node.id=9", "must have node.id=2"),
        ("--to klamm --override create.topic.policy.class.name=a.B", "topics would be created unchecked"),
        ("--hosts 192.0.2.1", "a node on 192.0.2.1 cannot reach the controller at 127.0.0.1:"),
        ("--port {port}", "is not free: choose another --port"),
        ("--to klamm --start --registry {port}", "is not free for the registry of node 2"),
    ],
)
def test_obstacles(plain, arguments, words):
    one(designed(plain, *arguments.format(port=plain.rpartition(":")[2]).split())[0].obstacles, words)


@pytest.mark.parametrize(
    "arguments",
    ["--brokers 0", "--port 70000", "--hosts a:9092", "--hosts 0.0.0.0", "--override a", "--dir a,b", "--registry",
     "--to klamm --kafka-release 4.1", "--kafka-release four", "--kafka-home missing"],
)  # fmt: skip
def test_invalid_options(arguments):
    with pytest.raises(ValueError, match=r"--|release|missing"):
        new_node_options.options_from(parse_arguments(*arguments.split()))


def test_only_its_own_folder_is_used(plain):
    target, options = designed(plain)
    options.directory.mkdir()
    (options.directory / "mine").write_text("text")
    with pytest.raises(ValueError, match="is not the folder of a hand-over"):
        new_nodes.write(target, options)
    (options.directory / "mine").unlink()
    with patch("klamm.handover.folder.write_private", side_effect=KeyboardInterrupt), pytest.raises(KeyboardInterrupt):
        new_nodes.write(target, options)
    assert new_nodes.read(options, target.cluster_id) == []
    new_nodes.write(target, options)
    with pytest.raises(ValueError, match="belongs to cluster"):
        new_nodes.read(options, "other")
    for other in ("--brokers=2", "--override=num.partitions=2"):
        with pytest.raises(ValueError, match="differs from the nodes in"):
            new_nodes.read(new_node_options.options_from(parse_arguments(other)), target.cluster_id)
    with open(target.nodes[0].config, "a") as file:
        file.write("advertised.listeners=PLAINTEXT://edited:1\n")
    assert new_nodes.read(options, target.cluster_id)[0].address == "edited:1"


def test_nodes_that_would_be_refused(tmp_path):
    login = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="a" password="b" user_a="b";'
    (tmp_path / "client").write_text(
        f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={login}"
    )
    own = (
        f"listener.name.sasl_plaintext.plain.sasl.jaas.config={login}\nsasl.enabled.mechanisms=PLAIN\n"
        f"authorizer.class.name={STANDARD_AUTHORIZER}\nsuper.users=User:a\nlisteners=SASL_PLAINTEXT://127.0.0.1:0"
    )
    for more, words in (("", "klamm opens none by itself"), (",CONTROLLER://127.0.0.1:0", "the ACLs would refuse")):
        (tmp_path / "old").write_text(own + more)
        with Cluster(config=dict(line.split("=", 1) for line in (own + more).splitlines())) as cluster:
            target, _ = designed(cluster.bootstrap_servers, "--command-config=client", "--old-config=old")
        assert len(target.obstacles) == 1 and words in target.obstacles[0]


def test_several_controllers_must_be_super_users():
    with Cluster(config={"authorizer.class.name": STANDARD_AUTHORIZER, OPEN_BY_DEFAULT: "true"}) as cluster:
        given = (cluster.bootstrap_servers, f"--override={OPEN_BY_DEFAULT}=true", "--brokers=3")
        one(designed(*given)[0].obstacles, "could not elect a leader after a restart, as they are User:ANONYMOUS")
        for remedy in ("--controllers=1", "--override=super.users=User:ANONYMOUS"):
            assert designed(*given, remedy)[0].obstacles == []


def test_kafka_checks_tokens_as_klamm_did(tmp_path):
    (tmp_path / "jaas").write_text(f"KafkaServer {{ {jaas_config('OAUTHBEARER', {})} }};")
    (tmp_path / "old").write_text(f"{JAAS_FILE}=jaas")
    prefix, keys = "listener.name.tokens.oauthbearer.", key_set(tmp_path).as_uri()
    settings = {
        "listeners": "PLAINTEXT://127.0.0.1:0,TOKENS://127.0.0.1:0,CONTROLLER://127.0.0.1:0",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,TOKENS:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        "sasl.enabled.mechanisms": "OAUTHBEARER",
        "sasl.server.callback.handler.class": SIGNED_TOKENS[0],
        "sasl.oauthbearer.jwks.endpoint.url": keys,
        JAAS_FILE: "jaas",
        "sasl.oauthbearer.expected.audience": "us",
        f"{prefix}sasl.oauthbearer.expected.issuer": "them",
    }
    issuer, login = f"--override={prefix}sasl.oauthbearer.expected.issuer=them", "--old-config=old"
    with Cluster(config=settings) as cluster:
        one(
            designed(cluster.bootstrap_servers, login)[0].obstacles,
            f"the value of {prefix}sasl.oauthbearer.expected.issuer",
        )
        target, options = designed(cluster.bootstrap_servers, issuer, login)
    assert target.obstacles == []
    assert target.nodes[0].settings[f"{prefix}sasl.server.callback.handler.class"] == SIGNED_TOKENS[0]
    assert (
        f"allowed.urls={keys} -D{JAAS_FILE}={tmp_path / 'jaas'}"
        in new_nodes.commands(target.nodes[0], options, "id")[1]
    )


def test_a_node_is_started_once_and_names_its_failure(plain):
    target, options = designed(plain, "--to", "klamm", "--start")
    with (
        socket.create_server(("127.0.0.1", target.nodes[0].controller_listener[2])),
        running(target, options) as (node,),
    ):
        pid = pid_of(node)
        new_nodes.ensure_running(node, options, target.cluster_id)
        assert pid_of(node) == pid
        assert "in use" in wait_until(lambda: new_nodes.failure(node), "the end of the node")


def test_a_controller_keeps_its_port_while_that_is_free():
    def controller_port():
        with Cluster(data_dir="d") as cluster, connect(cluster.bootstrap_servers) as client:
            return int(client.run(describe_quorum()).addresses[1].rpartition(":")[2])

    first = controller_port()
    assert controller_port() == first
    with socket.create_server(("127.0.0.1", first)):
        second = controller_port()
    assert first != second == controller_port()


def test_a_node_that_knocks_during_the_start_is_served_after_it(monkeypatch):
    with Cluster(data_dir="d") as cluster, connect(cluster.bootstrap_servers) as client:
        address = client.run(describe_quorum()).addresses[1]
    start, early = MetadataNode.start, []

    async def knock_first(metadata):
        early.append(WireClient(address))
        early[0].send(ApiVersionsRequest(), 0)
        for _ in range(20):  # event loop iterations
            await asyncio.sleep(0)
        await start(metadata)

    monkeypatch.setattr(MetadataNode, "start", knock_first)
    with Cluster(data_dir="d"), early[0]:
        assert early[0].receive(ApiVersionsResponse, 0, 1).error_code == 0


@pytest.mark.parametrize(
    "kinds",
    ["tls,scram,acl", pytest.param("", marks=pytest.mark.soak("takes long, and the secured case has the same steps"))],
)
def test_a_single_node_is_found_again_after_a_kill(tmp_path, kinds):
    start, access = ["--secure", kinds] * bool(kinds), ["--command-config=klamm-secure/client.properties"] * bool(kinds)
    with started(tmp_path, *start) as (process, ready), connect(ready["bootstrap_servers"], *access) as client:
        if kinds:
            (tmp_path / "klamm-node.secret").write_text("that-of-another-cluster")
            refused, _ = designed(client.server, *access, "--secure-dir", ".")
            one(refused.obstacles, "name its folder with --secure-dir")
        target, options = designed(client.server, *access, "--to", "klamm", "--start")
        assert target.obstacles == []
        with running(target, options) as (node,):
            await_broker(client, node)
            process.kill()
            process.wait()
            (tmp_path / "ready.json").unlink()
            with started(tmp_path, *start), connect(ready["bootstrap_servers"], *access) as again:
                assert list(again.run(describe_quorum()).addresses.values()) == target.old_controllers
                wait_until(lambda: again.run(describe_quorum()).observers, "a fetch of the new node")
            assert new_nodes.failure(node) is None


def test_the_new_nodes_get_the_users_own_passwords(tmp_path):
    access = ["--command-config=klamm-secure/client.properties"]
    with started(tmp_path, "--secure", "plain", KLAMM_SECURE_PASSWORDS="admin=own-word") as (_, ready):
        target, _ = designed(ready["bootstrap_servers"], *access, "--to", "klamm")
    login = target.nodes[0].settings["listener.name.sasl_plaintext.plain.sasl.jaas.config"]
    assert 'user_admin="own-word"' in login and "-secret" not in login
