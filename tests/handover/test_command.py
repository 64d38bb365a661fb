"""End-to-end tests of `klamm cluster hand-over`. klamm stands in for Kafka; compat/clusters/hand_over uses Kafka."""

import dataclasses
import io
import json
import os
import re
import shlex
import signal
import socket
import sys
import time
from pathlib import Path
from types import SimpleNamespace

import pytest

from compat.harness.waiting import wait_until
from klamm.cli.cluster import hand_over
from klamm.cli.main import main
from klamm.client import configs, membership, topics
from klamm.client.blocking import Client
from klamm.client.cluster import describe_cluster
from klamm.client.producing import Appended, NewRecord, Producer
from klamm.handover import local_nodes, members, new_nodes, plan, preflight, steps, throttle
from klamm.handover.options import HandOverOptions
from klamm.kproto.messages.api_versions import ApiVersionsRequest
from klamm.metadata import features
from klamm.system import detached
from klamm.testing import Cluster, ClusterError
from tests.cli.commands import started

MISSING_PROGRAMS = local_nodes.missing_programs
QUICK = {"broker.heartbeat.interval.ms": 100, "broker.session.timeout.ms": 3000, "offsets.topic.num.partitions": 2}


@pytest.fixture(autouse=True)
def klamm_plays_kafka(tmp_path, monkeypatch):
    start = new_nodes.ensure_running
    monkeypatch.setattr(
        new_nodes,
        "ensure_running",
        lambda node, options, cluster_id: start(node, dataclasses.replace(options, engine="klamm"), cluster_id),
    )
    monkeypatch.setattr(local_nodes, "missing_programs", lambda options: [])
    monkeypatch.setattr(steps, "_GONE_S", 1.0)
    monkeypatch.chdir(tmp_path)
    yield
    for log in tmp_path.glob("hand-over-*/node-*/node.log"):
        kill(log.parent)


def kill(folder):
    if detached.is_running(folder / "node.log"):
        os.kill(int((folder / "pid").read_text()), signal.SIGTERM if sys.platform == "win32" else signal.SIGKILL)
        wait_until(lambda: not detached.is_running(folder / "node.log"), "the end of a new node")


@pytest.fixture
def old_is_kafka(monkeypatch):
    """Make nodes 1 and 2 appear to run Kafka."""
    real, kafka = members.software_of, members.Software("kafka", "Kafka 4.4")
    monkeypatch.setattr(
        members, "software_of", lambda *given: {key: kafka if key < 3 else one for key, one in real(*given).items()}
    )


@pytest.fixture
def klamm(capsys, monkeypatch):
    """Return a function that runs `klamm cluster`, and interrupts it when a waiting message contains `until`."""
    tell = hand_over._Output.waiting

    def run(server, *arguments, status=0, until=None):
        def waiting(output, reason):
            tell(output, reason)
            if until is not None and until in str(reason):
                raise KeyboardInterrupt

        monkeypatch.setattr(hand_over._Output, "waiting", waiting)
        capsys.readouterr()
        got = main(["cluster", *arguments, "-b", server])
        output = capsys.readouterr()
        assert got == (status if until is None else 130), output
        return output.out + output.err

    return run


def last_event(output):
    return json.loads(output.splitlines()[-1])


def run_on(server, operation):
    with Client(server.split(","), time) as client:
        return client.run(operation)


def replicas(server):
    return {(one.topic, one.index): one.replicas for one in run_on(server, describe_cluster()).partitions}


def values(capsys, server, topic):
    capsys.readouterr()
    assert main(["consume", topic, "-b", server, "--from-beginning", "--exit"]) == 0
    return sorted(capsys.readouterr().out.split())


def produce(cluster, topic, *texts, partition=0):
    records = [NewRecord(partition, None, text.encode()) for text in texts]
    results = run_on(cluster.bootstrap_servers, Producer(topic, 0).produce(records, int(time.time() * 1000)))
    assert all(isinstance(result, Appended) for result in results), results


def fill(cluster, topic, count, size=1, **options):
    cluster.create_topic(topic, **options)
    written = [f"{number:0{size}}" for number in range(count)]
    for index in range(partitions := options.get("partitions", 1)):
        produce(cluster, topic, *written[index::partitions], partition=index)
    return sorted(written)


def test_step_by_step_with_a_topic_created_meanwhile(klamm, capsys, tmp_path):
    with Cluster(data_dir=tmp_path / "old", config=QUICK) as cluster:
        old, go = cluster.bootstrap_servers, ["hand-over", "--start", "--yes", "--json"]
        written = fill(cluster, "orders", 30, partitions=3, config={"retention.ms": "-1"})
        told = klamm(old, "hand-over", "--dry-run")
        assert "3 partitions with" in told and "Nothing is in the way" in told and "another hand-over" in told
        assert "add --yes" in klamm(old, "hand-over", status=2)
        assert not Path("hand-over-to-kafka").exists()

        new = last_event(klamm(old, *go, "--until", "join"))["bootstrap_servers"]
        assert replicas(old) == {("orders", index): [1] for index in range(3)}
        klamm(old, *go, "--until", "replicas")
        status = klamm(new, "status")
        assert "hand-over: 0 partitions and 1 voter on node 1 (klamm) are left to move" in status and "runs" in status
        facts = json.loads(klamm(new, "status", "--json"))
        assert facts["hand_over"] == {"nodes": [1], "partitions": 0, "voters": [1]}
        assert [node["software"] for node in facts["nodes"]] == ["klamm", "klamm"]

        klamm(old, *go, "--until", "controllers")
        run_on(new, topics.create_topic("late", assignments=[(0, [1])]))
        assert run_on(old, topics.await_topics(["late"]))
        produce(cluster, "late", "last")
        assert cluster.nodes[1].is_running
        assert last_event(klamm(old, *go)) | {"text": ""} == {
            "step": "leave", "event": "done", "text": "", "bootstrap_servers": new
        }  # fmt: skip
        wait_until(lambda: not cluster.nodes[1].is_running, "the end of klamm")
        with pytest.raises(ClusterError, match=r"node 1 has left cluster .* in a hand-over"):
            cluster.nodes[1].start()

    assert (values(capsys, new, "orders"), values(capsys, new, "late")) == (written, ["last"])
    state = run_on(new, describe_cluster())
    assert [voter.node_id for voter in state.quorum.voters] == [2]
    # Only one leader change: the broker was not fenced when it became the only voter.
    assert {(one.leader_id, one.leader_epoch) for one in state.partitions} == {(2, 1)}
    assert list(run_on(new, members.default_settings())) == ["min.insync.replicas"]
    described = run_on(new, topics.list_topics(["orders"]))
    run_on(new, topics.add_config(described))
    assert described[0].config == {"retention.ms": "-1"}
    assert f"Clients need bootstrap.servers={new}" in klamm(old, "hand-over")


def test_the_throttle_holds_and_a_later_run_removes_it(klamm, capsys, monkeypatch):
    monkeypatch.setattr(steps, "MOVING_MAX", 2)
    with Cluster(config=QUICK | {"replica.fetch.response.max.bytes": 1, "replica.fetch.max.bytes": 1}) as cluster:
        old, go = cluster.bootstrap_servers, ["hand-over", "--start", "--yes", "--brokers", "2"]
        cluster.create_topic("large", 3)
        for number in range(9):
            produce(cluster, "large", f"{number:0100000}", partition=number % 3)
        run_on(old, topics.create_topic("__transaction_state", partitions=1))
        output = klamm(old, *go, "--throttle", "1K", "--replication-factor", "2", until="4 partitions and")
        assert "the same command continues" in output
        assert run_on(old, members.default_settings())["leader.replication.throttled.rate"] == "1024"
        assert run_on(old, throttle.throttled_topics(["large"])) == ["large"]
        assert sorted(run_on(old, topics.reassignment_targets())) == [("large", 0), ("large", 1)]

        kill(Path("hand-over-to-kafka/node-3"))
        output = klamm(old, *go, "--throttle", "0", "--json", "--replication-factor", "2")
        new = last_event(output)["bootstrap_servers"]
    assert values(capsys, new, "large") == [f"{number:0100000}" for number in range(9)]
    assert run_on(new, throttle.throttled_topics(["large"])) == []
    assert {tuple(sorted(ids)) for ids in replicas(new).values()} == {(2, 3)}
    assert list(run_on(new, members.default_settings())) == ["min.insync.replicas"]


def test_the_way_back_keeps_a_stopped_node_with_the_only_copy(klamm, capsys, tmp_path, old_is_kafka):
    with Cluster(brokers=2, data_dir=tmp_path / "old", features={"kraft.version": 1}, config=QUICK) as cluster:
        old, go = cluster.bootstrap_servers, ["hand-over", "--to", "klamm", "--start", "--yes"]
        written = fill(cluster, "orders", 10, partitions=2)
        new = last_event(klamm(old, *go, "--json", "--until", "controllers"))["bootstrap_servers"]
        run_on(new, topics.create_topic("late", assignments=[(0, [2])]))
        assert run_on(old, topics.await_topics(["late"]))
        produce(cluster, "late", "only")
        cluster.nodes[2].stop()
        klamm(old, *go, until="waiting for node 2: 1 partition cannot move")
        assert [node.node_id for node in run_on(new, describe_cluster()).nodes if node.address] == [1, 2, 3, 4]

        cluster.nodes[2].start()
        klamm(old, *go, until="stop nodes 1, 2 now")
        assert cluster.nodes[1].is_running and cluster.nodes[2].is_running
    assert "klamm has the whole cluster" in klamm(old, *go)
    assert (values(capsys, new, "orders"), values(capsys, new, "late")) == (written, ["only"])
    assert members.serving_brokers(run_on(new, describe_cluster())) == [3, 4]


def test_new_brokers_that_would_lose_records_get_none(klamm, monkeypatch):
    with Cluster(config=QUICK | {"log.retention.ms": -1}, topics=["orders"]) as cluster:
        old, go = cluster.bootstrap_servers, ["hand-over", "--start", "--yes"]
        run_on(old, topics.create_topic("__consumer_offsets", partitions=2))
        wrong = ["--override", "offsets.topic.num.partitions=3", "--override", "cordoned.log.dirs=*"]
        assert "has 2 partitions, but broker 2 has offsets.topic.num.partitions=3" in klamm(old, *go, *wrong, status=1)
        changes = [("log.retention.ms", "1000")]
        run_on(old, configs.alter_configs(configs.BROKER, "2", changes))
        wait_until(lambda: run_on(old, preflight.settings_of(2))["log.retention.ms"] == "1000", "the new retention")
        monkeypatch.setattr(preflight, "_local_disks", lambda plan, options: ())
        monkeypatch.setattr(steps, "bytes_to_copy", lambda targets, sizes: {2: 2**60})
        output = klamm(old, *go, status=1)
        assert "for log.retention.ms, broker 2 has 1000, and the old ones have -1" in output
        assert "broker 2 accepts no partitions" in output and "would move to node 2, but the disk on" in output
        assert set(map(tuple, replicas(old).values())) == {(1,)}


@pytest.fixture
def second_is_kafka(monkeypatch):
    real, kafka = members.software_of, members.Software("kafka", "Kafka 4.4")
    monkeypatch.setattr(
        members, "software_of", lambda *given: {key: kafka if key == 2 else one for key, one in real(*given).items()}
    )


def test_giving_up_after_join_leaves_nothing_behind(klamm, capsys, second_is_kafka):
    with Cluster(config=QUICK) as cluster:
        old, go = cluster.bootstrap_servers, ["hand-over", "--start", "--yes"]
        advice = re.search("to give up, stop the new nodes and run `(.*)`", klamm(old, *go, "--until", "join"))[1]
        written = fill(cluster, "orders", 4, partitions=4)
        assert set(map(tuple, replicas(old).values())) == {(1,)}
        kill(Path("hand-over-to-kafka/node-2"))
        wait_until(lambda: members.serving_brokers(run_on(old, describe_cluster())) == [1], "the end of the session")
        assert main([*shlex.split(advice)[1:], "--yes"]) == 0
        assert "klamm has the whole cluster" in capsys.readouterr().out
        assert list(run_on(old, members.default_settings())) == ["min.insync.replicas"]

        # The next new node may reuse the id, and so inherit the old cordon.
        new = last_event(klamm(old, *go, "--json", "--until", "replicas"))["bootstrap_servers"]
        assert set(map(tuple, replicas(new).values())) == {(2,)}
        assert values(capsys, new, "orders") == written


def test_an_undo_in_the_last_step_removes_the_cordon_of_the_old_node(klamm, monkeypatch, second_is_kafka):
    def interrupt(*arguments):
        raise KeyboardInterrupt

    with Cluster(config=QUICK, topics=["orders"]) as cluster:
        old = cluster.bootstrap_servers
        with monkeypatch.context() as patch:
            patch.setattr(membership, "unregister_broker", interrupt)
            klamm(old, "hand-over", "--start", "--yes", status=130)
        klamm(old, "hand-over", "--to", "klamm", "--yes", "--until", "replicas")
        wait_until(lambda: replicas(old) == {("orders", 0): [1]}, "the return of the partition")


@pytest.mark.parametrize("is_back", [False, True])
def test_a_removed_voter_is_only_back_if_the_leader_says_so(klamm, monkeypatch, tmp_path, is_back):
    """A former leader that responds late still lists the voter."""
    voters = [SimpleNamespace(node_id=node_id, directory_id="A" * 22, fetched_ms_ago=0) for node_id in (1, 2)]
    stale = SimpleNamespace(cluster_id="c", quorum=SimpleNamespace(voters=voters, observers=[], leader_id=1))
    results = iter([True, is_back])
    client = SimpleNamespace(run=lambda operation: next(results))
    work = steps.HandOver(
        lambda servers: client, [], HandOverOptions("kafka", tmp_path), time, print, rate=0, timeout_s=0
    )
    work.plan = SimpleNamespace(controllers={2: None}, old={1})
    for outcome in (steps.Waiting, steps.Stopped if is_back else steps.Waiting):
        with pytest.raises(outcome):
            work._change_voter(stale)


def test_a_cluster_that_only_seems_to_be_kafka_is_not_reported_as_handed_over(klamm, monkeypatch):
    monkeypatch.setattr(members, "_REQUEST", ApiVersionsRequest(client_software_name="x", client_software_version="1"))
    with Cluster() as cluster:
        output = klamm(cluster.bootstrap_servers, "hand-over", "--yes", status=1)
    assert "there is nothing to hand over" in output and "has the whole cluster" not in output
    assert os.listdir() == []


@pytest.mark.parametrize("direction", ["kafka", "klamm"])
def test_a_node_without_features_is_not_taken_for_kafka(klamm, direction):
    with Cluster(api_versions="ApiVersions=2") as cluster:
        output = klamm(cluster.bootstrap_servers, "hand-over", "--yes", "--to", direction, status=1)
        assert "cannot hand over with node 1 (unknown)" in output and os.listdir() == []
        facts = json.loads(klamm(cluster.bootstrap_servers, "status", "--json"))
        assert facts["nodes"][0]["software"] == "unknown"


def test_obstacle_of_missing_programs(klamm, three, monkeypatch, tmp_path):
    monkeypatch.setattr(local_nodes, "missing_programs", MISSING_PROGRAMS)
    monkeypatch.setenv("KLAMM_CACHE", str(tmp_path / "cache"))
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.delenv("JAVA_HOME", raising=False)
    dry_run = three.bootstrap_servers, "hand-over", "--dry-run"
    assert "Nothing is in the way" in klamm(*dry_run)
    assert "there is no java on the path" in klamm(*dry_run, "--start", status=1)
    monkeypatch.setattr("klamm.engine.installation.java_for", lambda version: "java")
    assert "Maven (mvn) is not on the path" in klamm(*dry_run, "--start", status=1)


def test_an_unregistered_broker_leaves_only_if_it_is_marked_and_empty(tmp_path):
    with started(tmp_path, "--brokers", "1", "--controllers", "1", "--restart") as (process, ready):
        server = ready["bootstrap_servers"]
        run_on(server, topics.create_topic("orders"))
        epoch = run_on(server, describe_cluster()).partitions[0].leader_epoch
        run_on(server, configs.alter_configs(configs.BROKER, "", [("klamm.leaving.1", "true")]))
        run_on(server, membership.unregister_broker(1))

        def leads_again():
            (partition,) = run_on(server, describe_cluster()).partitions
            return partition.leader_id == 1 and partition.leader_epoch > epoch

        wait_until(leads_again, "the broker's new registration")
        run_on(server, topics.delete_topics(["orders"]))
        run_on(server, membership.unregister_broker(1))
        wait_until(lambda: json.loads((tmp_path / "ready.json").read_text())["nodes"][0]["pid"] is None, "its end")
        process.terminate()
        log = process.communicate()[1]
    assert "node 1 has handed everything over" in log and "restarting" not in log


@pytest.fixture(scope="module")
def three():
    with Cluster(brokers=3, features={"kraft.version": 1}, config=QUICK) as cluster:
        fill(cluster, "orders", 10, size=2000, config={"min.insync.replicas": "2"})
        yield cluster


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["--kafka-release", "4.3"], "metadata.version is 4.4-IV2, which cannot be lowered to that of Kafka 4.3.2"),
        (["--kafka-release", "4.0"], "a hand-over needs Kafka 4.1 or newer, not 4.0.2"),
        (["--brokers", "2"], "2 new brokers cannot hold all replicas of orders: use more with --brokers"),
        (["--replication-factor", "4"], "--replication-factor 4 needs as many new brokers, not 3"),
        (["--replication-factor", "1"], "orders would have fewer replicas than min.insync.replicas"),
    ],
)
def test_obstacles_of_the_options(klamm, three, arguments, message):
    assert message in klamm(three.bootstrap_servers, "hand-over", "--yes", "--start", *arguments, status=1)
    assert os.listdir() == [] and not features.leaving_ids(run_on(three.bootstrap_servers, members.default_settings()))


def test_obstacle_of_disk_space(klamm, three, monkeypatch):
    monkeypatch.setattr(preflight, "disk_space", lambda path: (10**9, 30_000))  # enough for one of the three
    assert "KB would move to nodes 4, 5, 6, but" in klamm(three.bootstrap_servers, "hand-over", "--dry-run", status=1)


@pytest.mark.parametrize(
    ("cluster", "arguments", "message"),
    [
        ({"brokers": 2, "features": {"kraft.version": 0}}, [], "the voters are static"),
        ({"release_version": "4.1", "features": {"streams.version": 1}}, ["--kafka-release", "4.1"],
         "streams.version is 1, and Kafka 4.1.2 supports up to 0"),
        ({"api_versions": "4.0"}, [], "needs the requests of Kafka 4.1, and they are missing on node 1"),
        ({"config": {"controller.quorum.auto.join.enable": "True"}}, [], "auto.join.enable is on for node 1"),
    ],
)  # fmt: skip
def test_obstacles_of_the_cluster(klamm, cluster, arguments, message):
    with Cluster(**cluster) as running:
        assert message in klamm(running.bootstrap_servers, "hand-over", "--dry-run", *arguments, status=1)


def test_obstacles_of_the_moment(klamm):
    with Cluster(brokers=3, features={"kraft.version": 1}, config=QUICK) as cluster:
        server = cluster.nodes[1].bootstrap_servers

        def obstacles_now(*arguments):
            return last_event(klamm(server, "hand-over", "--dry-run", "--json", *arguments, status=1))["obstacles"]

        run_on(server, topics.create_topic("orders", assignments=[(0, [3])]))
        assert run_on(server, topics.await_topics(["orders"]))
        for _ in range(3):
            produce(cluster, "orders", "x" * 900_000)
        run_on(server, configs.alter_configs(configs.BROKER, "3", [("leader.replication.throttled.rate", "1")]))
        run_on(server, configs.alter_configs(configs.TOPIC, "orders", [("leader.replication.throttled.replicas", "*")]))
        cluster.create_topic("later")  # once broker 3 knows this topic, it also knows the configs
        run_on(server, topics.reassign({("orders", 0): [2]}))
        moving = "a reassignment of orders-0 is in progress: wait for its end, or cancel it"
        throttled = (
            "a replication throttle is set for broker 3, orders: remove it, or leave it as it is with --throttle 0"
        )
        assert (obstacles_now(), obstacles_now("--throttle", "0")) == ([moving, throttled], [moving])
        cluster.nodes[3].stop()
        assert obstacles_now() == ["no response from node 3: start it, or move its replicas and unregister it"]


def test_a_topic_created_during_the_check_is_no_obstacle(klamm, monkeypatch):
    real = plan.replica_sizes
    monkeypatch.setattr(plan, "replica_sizes", lambda state: cluster.create_topic("late") and real(state))
    with Cluster() as cluster:
        assert "Nothing is in the way" in klamm(cluster.bootstrap_servers, "hand-over", "--dry-run")


def test_a_user_who_does_not_see_all_topics_moves_nothing(klamm, tmp_path):
    with Cluster(secure="plain,acl", topics=["secret"]) as cluster:
        server = cluster.bootstrap_servers
        Path("admin").write_text(cluster.client_properties)
        Path("alice").write_text(cluster.client_properties.replace("admin", "alice"))
        assert "AUTHORIZATION_FAILED" in klamm(server, "hand-over", "--dry-run", "--command-config", "alice", status=1)
        allow = ["--add", "--allow-principal", "User:alice", "--operation", "All", "--cluster"]
        assert main(["kafka-acls", "-b", server, "--command-config", "admin", *allow]) == 0
        output = klamm(server, "hand-over", "--dry-run", "--command-config", "alice", status=1)
        assert "the old nodes store 1 topic that this user cannot see" in output


def test_nodes_that_never_join(klamm, three):
    output = klamm(three.bootstrap_servers, "hand-over", "--yes", "--timeout", "0", status=1)
    assert output.count("kafka-storage.sh format --config") == output.count("kafka-server-start.sh") == 3
    assert "(--timeout): waiting for nodes 4, 5, 6 to join" in output
    assert os.listdir() == ["hand-over-to-kafka"]


def test_a_paused_hand_over_does_not_go_on_for_another_address(klamm, three):
    with Cluster(topics=["orders"], config=QUICK, features={"kraft.version": 1}) as cluster, socket.socket() as down:
        server = cluster.bootstrap_servers
        klamm(server, "hand-over", "--yes", until="to join")
        down.bind(("127.0.0.1", 0))
        assert "to continue that one, use -b" in klamm(
            f"127.0.0.1:{down.getsockname()[1]}", "hand-over", "--dry-run", status=2
        )
        assert "belongs to cluster" in klamm(three.bootstrap_servers, "hand-over", "--dry-run", status=2)
        assert "Nothing is in the way" in klamm(server.replace("127.0.0.1", "localhost"), "hand-over", "--dry-run")


@pytest.mark.parametrize(
    ("jar", "kafka"), [("7.6.0-ccs", "3.6.0"), ("8.0.1-ccs", "4.0.0"), ("6.2.0-ccs", "2.8.0"), ("3.1.0", "3.1.0")]
)
def test_obstacle_of_old_jars(klamm, three, tmp_path, monkeypatch, jar, kafka):
    monkeypatch.setattr("klamm.engine.installation.java_for", lambda version: "java")
    (tmp_path / f"kafka_2.13-{jar}.jar").touch()
    output = klamm(
        three.bootstrap_servers, "hand-over", "--dry-run", "--start", "--kafka-home", str(tmp_path), status=1
    )
    assert f"needs Kafka 4.1 or newer, not {kafka}" in output


def test_a_release_of_confluent_platform_is_not_taken_for_a_future_kafka(klamm, three):
    assert "name Kafka 3.6" in klamm(
        three.bootstrap_servers, "hand-over", "--dry-run", "--kafka-release", "7.6", status=2
    )


def test_no_is_the_default_answer(klamm, three, monkeypatch):
    monkeypatch.setattr(sys, "stdin", type("Terminal", (io.StringIO,), {"isatty": lambda self: True})("\n"))
    assert "Begin? [y/N]" in klamm(three.bootstrap_servers, "hand-over", status=1)
    assert os.listdir() == []


@pytest.mark.parametrize("text", ["fast", "-1", "1", "0.0001K", "9" * 19 + "G"])
def test_an_invalid_throttle(capsys, text):
    with pytest.raises(SystemExit, match="2"):
        main(["cluster", "hand-over", f"--throttle={text}"])
    assert "--throttle: must be bytes a second" in capsys.readouterr().err
