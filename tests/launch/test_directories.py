"""Tests a cluster's data directory: the first startup, restarts, and changes that are rejected before anything is
written.
"""

from __future__ import annotations

import re
import shutil
import socket
from pathlib import Path

import pytest

from klamm.launch.directories import ClusterDirectory
from klamm.launch.plan import plan_cluster
from klamm.launch.ports import Ports, is_free
from klamm.launch.spec import ClusterSpec
from klamm.log.dirs.meta_properties import read
from klamm.log.disk.disk import RealDisk
from klamm.metadata.snapshot_file import decode_snapshot
from klamm.metadata.storage_format import StorageError
from klamm.server.config.values import ConfigError

AUTO_JOIN = "controller.quorum.auto.join.enable"


def prepare(directory, brokers, controllers=0, *, port=0, environ=None, **more):
    """Plan a cluster and write its directory. Returns the configurations with which its nodes would start."""
    plan = plan_cluster(ClusterSpec(brokers, controllers, data_dir=str(directory), port=port, **more), environ or {})
    with plan.open_directory():
        return [node.config() for node in plan.nodes]


def identity(config):
    return read(RealDisk(), f"{config.log_dirs[0]}/meta.properties")


def voters(config):
    path = Path(config.log_dirs[0]) / "__cluster_metadata-0/00000000000000000000-0000000000.checkpoint"
    return decode_snapshot(path.read_bytes(), str(path)).voters if path.exists() else None


def ports(configs, kind):
    return [endpoint.port for config in configs for endpoint in getattr(config.listeners, kind)]


def contents(directory):
    return {path: path.is_file() and path.read_bytes() for path in directory.rglob("*")}


def assert_refused(directory, reason, *counts, **more):
    before = contents(directory)
    with pytest.raises((StorageError, OSError, ConfigError), match=reason):
        prepare(directory, *counts, **more)
    assert contents(directory) == before


@pytest.fixture
def first():
    """The first of ten consecutive free ports, below those that the system chooses."""
    return next(port for port in range(19092, 20000, 10) if all(is_free("127.0.0.1", port + n) for n in range(10)))


def test_a_new_cluster_knows_all_its_voters(tmp_path: Path) -> None:
    nodes = prepare(tmp_path, 3)
    ids = [identity(one) for one in nodes]
    assert len({each.cluster_id for each in ids}) == 1
    assert [each.node_id for each in ids] == [1, 2, 3]
    initial = voters(nodes[0])
    assert [(v.node_id, v.directory_id) for v in initial.voters] == [(each.node_id, each.directory_id) for each in ids]
    assert [v.endpoints[0].port for v in initial.voters] == ports(nodes, "controller")
    assert all(voters(one) == initial for one in nodes)
    assert sorted(path.name for path in tmp_path.iterdir()) == [".lock", "node-1", "node-2", "node-3"]


def test_brokers_apart_from_controllers_are_no_voters(tmp_path: Path) -> None:
    nodes = prepare(tmp_path, 2, 1, environ={"CLUSTER_ID": "MkU3OEVBNTcwNTJENDM2Qg"})
    assert [one.roles for one in nodes] == [{"broker"}, {"broker"}, {"controller"}]
    assert [voters(one) is None for one in nodes] == [True, True, False]
    assert {identity(one).cluster_id for one in nodes} == {"MkU3OEVBNTcwNTJENDM2Qg"}
    assert_refused(tmp_path, "remove CLUSTER_ID", 2, 1, environ={"CLUSTER_ID": "5L6g3nShT-eMCtK--X86sw"})


@pytest.mark.parametrize("how", ["config_file", "settings", "environ"])
def test_only_controllers_join_a_quorum_by_themselves(tmp_path: Path, how: str) -> None:
    (tmp_path / "given").write_text(f"{AUTO_JOIN}=true")
    given = {
        "config_file": str(tmp_path / "given"),
        "settings": {AUTO_JOIN: "true"},
        "environ": {"KAFKA_CONTROLLER_QUORUM_AUTO_JOIN_ENABLE": "true"},
    }
    assert [one.bool(AUTO_JOIN) for one in prepare(tmp_path, 1, 1, **{how: given[how]})] == [False, True]
    assert f"{AUTO_JOIN}=false" in (tmp_path / "node-1/server.properties").read_text().splitlines()


def test_ports_follow_each_other_and_skip_those_of_controllers(tmp_path: Path, first: int) -> None:
    nodes = prepare(tmp_path, 2, port=first)
    assert (ports(nodes, "broker"), ports(nodes, "controller")) == ([first, first + 1], [first + 2, first + 3])
    for _ in range(2):
        nodes = prepare(tmp_path, 3, port=first)
        assert ports(nodes, "broker") == [first, first + 1, first + 4]
        assert ports(nodes, "controller") == [first + 2, first + 3, first + 5]
    assert_refused(tmp_path, "belongs to the controller of node 1", 3, port=first + 2)


def test_controllers_keep_their_ports_and_nodes_their_identity(tmp_path: Path) -> None:
    before = prepare(tmp_path, 3)
    ids = [identity(one) for one in before]
    for path in tmp_path.glob("*/server.properties"):
        path.unlink()  # the metadata has the ports
    after = prepare(tmp_path, 3)
    assert ports(after, "controller") == ports(before, "controller")
    assert [identity(one) for one in after] == ids


def test_a_node_that_comes_later_is_no_voter(tmp_path: Path) -> None:
    before, after = prepare(tmp_path, 1), prepare(tmp_path, 2)
    assert identity(after[1]).cluster_id == identity(before[0]).cluster_id
    assert voters(after[1]) is None and not after[1].bool(AUTO_JOIN)
    assert len(prepare(tmp_path, 1)) == 1, "it has never run"


@pytest.mark.parametrize("features", [{}, {"kraft.version": 0}], ids=["dynamic", "static"])
@pytest.mark.parametrize(
    ("before", "after", "reason"),
    [
        ((3, 0), (3, 1), "brokers are its controllers, and roles cannot change: start it without --controllers"),
        ((3, 2), (3, 0), "separate controllers, and roles cannot change: start it with --controllers 2"),
        ((3, 0), (2, 0), "includes node 3"),
        ((1, 3), (1, 1), "includes node 102, 103"),
    ],
)
def test_changed_nodes_are_refused(tmp_path, features, before, after, reason):
    prepare(tmp_path, *before, features=features)
    assert_refused(tmp_path, reason, *after)
    assert [bool(one.quorum_voters) for one in prepare(tmp_path, *before)] == [bool(features)] * sum(before)


@pytest.mark.parametrize("wiped", [["node-2", "node-3"], ["node-1/data", "node-2/data"]])
def test_most_voters_must_have_their_data(tmp_path, wiped):
    prepare(tmp_path, 3)
    for name in wiped:
        shutil.rmtree(tmp_path / name)
    assert_refused(tmp_path, "cannot elect a leader: of its voters 1, 2, 3, node ., . has lost its data", 3)
    assert_refused(tmp_path, "cannot elect a leader|includes node 3", 2)


def test_auto_join_is_read_as_the_node_reads_it(tmp_path):
    prepare(tmp_path, 3)
    prepare(tmp_path, 4)
    assert not ClusterDirectory(str(tmp_path)).replaces_voter(4)
    with open(tmp_path / "node-4/server.properties", "a") as file:
        file.write(f"{AUTO_JOIN}=True \n")
    assert ClusterDirectory(str(tmp_path)).replaces_voter(4)


def test_a_wiped_voter_that_never_joined_again_does_not_count(tmp_path):
    prepare(tmp_path, 3)
    shutil.rmtree(tmp_path / "node-2")
    for _ in range(2):
        assert [one.bool(AUTO_JOIN) for one in prepare(tmp_path, 3)] == [False, True, False]
    shutil.rmtree(tmp_path / "node-3")
    assert_refused(tmp_path, "node 2, 3 has lost its data", 3)


@pytest.mark.parametrize(
    ("source", "reason"), [("a/node-1", "has the data of node 1"), ("b/node-2", "belong to different clusters")]
)
def test_a_copied_node_is_refused(tmp_path, source, reason):
    for name in "ab":
        prepare(tmp_path / name, 3)
    shutil.rmtree(tmp_path / "a/node-2")
    shutil.copytree(tmp_path / source, tmp_path / "a/node-2")
    assert_refused(tmp_path / "a", reason, 3)


def test_ports_that_are_taken_are_refused(tmp_path, first):
    prepare(tmp_path, 2, 1, port=first)
    reasons = {1: "address already in use", 2: "controller of node 101 must keep port", 8: "address already in use"}
    for offset, reason in reasons.items():
        with socket.create_server(("127.0.0.1", first + offset)):
            assert_refused(tmp_path, reason, 2, 1, port=first, registry=first + 7)


def test_formatting_that_was_interrupted_goes_on(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """If formatting is interrupted, the next start continues with the same voters."""
    write_atomic = RealDisk.write_atomic

    def until_node_2(disk, path, data):
        if "node-2" in path:
            raise OSError("the lights went out")
        write_atomic(disk, path, data)

    monkeypatch.setattr(RealDisk, "write_atomic", until_node_2)
    with pytest.raises(OSError, match="lights"):
        prepare(tmp_path, 3)
    monkeypatch.undo()
    assert (tmp_path / "node-1/data/meta.properties").exists()
    nodes = prepare(tmp_path, 3)
    initial = voters(nodes[0])
    assert [v.directory_id for v in initial.voters] == [identity(one).directory_id for one in nodes]
    assert [v.endpoints[0].port for v in initial.voters] == ports(nodes, "controller")
    assert all(voters(one) == initial for one in nodes)


def test_what_does_not_fit_is_refused(tmp_path: Path) -> None:
    (tmp_path / "single/node-1").mkdir(parents=True)  # a partition of the topic `node`
    (tmp_path / "single/meta.properties").write_text("version=1\n")
    assert_refused(tmp_path / "single", "single node", 3)
    plan_cluster(ClusterSpec(data_dir=str(tmp_path / "single")), {})
    prepare(tmp_path / "cluster", 2)
    assert_refused(tmp_path / "cluster", r"nodes of a cluster \(node-1, node-2\).*--brokers", None)
    (tmp_path / "given").write_text("process.roles=broker")
    assert_refused(tmp_path / "a", r"process\.roles", 3, config_file=str(tmp_path / "given"))
    assert_refused(tmp_path / "a", "listeners", 3, environ={"KAFKA_LISTENERS": "PLAINTEXT://:1"})
    assert_refused(tmp_path / "a", r"num\.partitions", 3, settings={"num.partitions": "none"})
    assert_refused(tmp_path / "a", "5 more above", 3, port=65533)
    assert not (tmp_path / "a").exists()


def test_settings_survive_the_file(tmp_path: Path) -> None:
    (tmp_path / "given").write_text("super.users=\\ a\\\\b:c=d")
    (node,) = prepare(tmp_path, 1, config_file=str(tmp_path / "given"))
    assert node.static["super.users"] == " a\\b:c=d"


def test_brokers_with_free_ports_keep_them_unless_they_are_taken(tmp_path: Path) -> None:
    def of_brokers() -> list[int]:
        return ports(prepare(tmp_path, 2, 1), "broker")

    before = of_brokers()
    assert of_brokers() == before
    with socket.create_server(("127.0.0.1", before[0])):
        after = of_brokers()
    assert after[0] != before[0]
    assert after[1] == before[1]
    assert of_brokers() == after


@pytest.mark.parametrize("name", ["cluster.json", "formatting", "node-2/server.properties"])
def test_files_of_the_user_are_not_replaced(tmp_path: Path, name: str) -> None:
    (tmp_path / name).parent.mkdir(exist_ok=True)
    (tmp_path / name).write_text('{"mine": true}')
    assert_refused(tmp_path, f"klamm has not written .*{re.escape(str(Path(name)))}", 2)


def test_free_ports_are_reserved_until_the_nodes_listen(tmp_path):
    ports = Ports()
    plan = plan_cluster(ClusterSpec(3, data_dir=str(tmp_path), port=0), {}, ports)
    planned = {port for node in plan.nodes for port in node.held_ports}
    assert len(planned) == 6
    for port in planned:
        with socket.socket() as other, pytest.raises(OSError):
            other.bind(("127.0.0.1", port))
    ports.nodes_listen()
    for port in planned:
        with socket.socket() as other:
            other.bind(("127.0.0.1", port))
