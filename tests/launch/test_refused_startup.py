"""Whatever the reason, a refused startup leaves every name and every byte as it was.

The judge is `tree`, which knows nothing of klamm. The directories have everything that an accepted startup would
change: clean shutdown markers or a torn metadata log, leftovers, an old `meta.properties`, and missing lock files.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import os
import re
import shutil
import socket
import subprocess
import sys
from collections.abc import AsyncIterator, Callable, Collection, Iterator
from pathlib import Path

import pytest

from klamm.kproto import records
from klamm.kproto.formats.metadata_records import FeatureLevelRecord
from klamm.launch.node import NodeInProcess
from klamm.launch.plan import plan_cluster
from klamm.launch.ports import Ports, is_free
from klamm.launch.runner import START_ERRORS, Runner, error_text
from klamm.launch.spec import ClusterSpec
from klamm.log.disk.disk import RealDisk
from klamm.log.disk.staged_disk import StagedDisk
from klamm.metadata import features
from klamm.metadata.record_codec import data_batch
from klamm.presets.preset import parse_kinds, preset
from klamm.server.config.values import ConfigError
from klamm.system.addresses import PORT_MAX
from klamm.testing import Cluster, ClusterError

pytestmark = pytest.mark.posix("a locked file cannot be read")

METADATA = "__cluster_metadata-0"
SEGMENT = "00000000000000000000.log"
OTHER_CLUSTER = "AAAAAAAAAAAAAAAAAAAAAg"
IN_OTHER_CLUSTER = {"CLUSTER_ID": OTHER_CLUSTER}
ZOOKEEPER_FILE = f"broker.id=1\nversion=0\ncluster.id={OTHER_CLUSTER}\n"
ONLY_TLS = {"listener.security.protocol.map": "PLAINTEXT:SSL,CONTROLLER:PLAINTEXT"}
NO_KEY_STORE = ONLY_TLS | {"ssl.keystore.location": "/missing/keys.p12"}


def tree(root: Path) -> dict[str, tuple[bytes, int] | None]:
    """Return the content and the modification time of each file, and None for each directory."""
    return {
        str(path.relative_to(root)): None if path.is_dir() else (path.read_bytes(), path.stat().st_mtime_ns)
        for path in root.rglob("*")
    }


@contextlib.contextmanager
def unchanged(root: Path) -> Iterator[None]:
    before = tree(root)
    yield
    after = tree(root)
    assert sorted(name for name in before | after if before.get(name, "absent") != after.get(name, "absent")) == []


def set_property(directory: Path, name: str, value: str | None) -> None:
    file = directory / "meta.properties"
    lines = [line for line in file.read_text().splitlines() if not line.startswith(f"{name}=")]
    file.write_text("\n".join(lines if value is None else [*lines, f"{name}={value}"]))


def set_level(directory: Path, name: str, level: int) -> None:
    """Append a feature level to the metadata log, as another release would."""
    file = directory / METADATA / SEGMENT
    data = file.read_bytes().removesuffix(b"torn")
    *_, last = records.batches(data)
    batch = data_batch(
        [FeatureLevelRecord(name=name, feature_level=level)],
        features.METADATA_VERSION_LATEST,
        base_offset=last.next_offset,
        leader_epoch=last.partition_leader_epoch,
        timestamp_ms=0,
    )
    file.write_bytes(data + batch)


def add_work(directory: Path, *, has_crashed: bool) -> None:
    """Give a startup reasons to change a log directory."""
    (directory / ".lock").unlink(missing_ok=True)
    if has_crashed:
        (directory / ".kafka_cleanshutdown").unlink()
    if (log := directory / METADATA).exists():
        for name in ("quorum-state.tmp", "00000000000000000009-0000000001.checkpoint.part", f"{7:020}.index"):
            (log / name).write_text("left over")
        with (log / SEGMENT).open("ab") as file:
            file.write(b"torn")


def make_zookeeper_folder(directory: Path) -> None:
    shutil.rmtree(directory, ignore_errors=True)
    (directory / "orders-0").mkdir(parents=True)
    (directory / "orders-0" / SEGMENT).touch()
    (directory / "meta.properties").write_text(ZOOKEEPER_FILE)
    (directory / "recovery-point-offset-checkpoint").write_text("0\n1\norders 0 0\n")
    (directory / ".kafka_cleanshutdown").touch()


class Scene(contextlib.ExitStack):
    """The directories and options of one startup. `target` is the directory to damage, `metadata` that of the log."""

    def __init__(self, root: Path, target: Path, metadata: Path) -> None:
        super().__init__()
        self.root, self.target, self.metadata = root, target, metadata
        self.settings: dict[str, str] = {}
        self.options: dict[str, object] = {}
        self.environ: dict[str, str] = {}

    def taken_port(self) -> int:
        return self.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1]

    def share_port(self, *options: str) -> None:
        """Give several options the same free port. The next port is free too, because a second broker takes it."""
        for _ in range(100):
            with socket.create_server(("127.0.0.1", 0)) as free:
                port = free.getsockname()[1]
            if port < PORT_MAX and is_free("127.0.0.1", port + 1):
                self.options |= dict.fromkeys(options, port)
                return
        pytest.fail("found no two consecutive free ports")

    def hold_lock(self) -> None:
        self.callback(RealDisk().lock(str(self.target / ".lock")).release)

    def remove_partitions(self) -> None:
        for partition in self.target.glob("t-*"):
            shutil.rmtree(partition)


Damage = Callable[[Scene], object]


def table(rows: dict[str, tuple[Damage, str]]) -> pytest.MarkDecorator:
    return pytest.mark.parametrize(("damage", "reason"), rows.values(), ids=rows.keys())


# -- a node with two log directories and a separate metadata directory --


def directories_of(root: Path) -> dict[str, str]:
    return {"log.dirs": f"{root}/a,{root}/b", "metadata.log.dir": f"{root}/meta"}


@contextlib.asynccontextmanager
async def running(spec: ClusterSpec, environ: dict[str, str] | None = None) -> AsyncIterator[Runner]:
    plan = plan_cluster(spec, environ or {})
    runner = Runner(plan, map(NodeInProcess, plan.nodes))
    try:
        await asyncio.wait_for(runner.start(), 20)
        yield runner
    finally:
        await runner.stop()


async def start_and_stop(spec: ClusterSpec, environ: dict[str, str] | None = None) -> None:
    async with running(spec, environ):
        pass


def assert_node_refuses(scene: Scene, reason: str) -> None:
    options = {"port": 0, "settings": directories_of(scene.root) | scene.settings, **scene.options}
    with unchanged(scene.root), pytest.raises(START_ERRORS) as raised:
        asyncio.run(start_and_stop(ClusterSpec(**options), scene.environ))
    assert re.search(reason, error_text(raised.value))


@pytest.fixture(scope="module")
def node_data(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The directories of a stopped node. `a` and `b` each have a partition of `t` with a record."""
    root = tmp_path_factory.mktemp("node")
    seed = {"topics": [{"name": "t", "partitions": 2, "records": [{"value": "v", "partition": n} for n in (0, 1)]}]}
    asyncio.run(start_and_stop(ClusterSpec(port=0, settings=directories_of(root), seed=seed)))
    asyncio.run(start_and_stop(ClusterSpec(port=0, settings=directories_of(root))))  # reports the directories
    assert [len(list((root / name).glob("t-*"))) for name in "ab"] == [1, 1]
    return root


@pytest.fixture(params=["clean", "crashed"])
def scene(node_data: Path, tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Scene]:
    shutil.copytree(node_data, tmp_path, dirs_exist_ok=True)
    for name in ("a", "b", "meta"):
        add_work(tmp_path / name, has_crashed=request.param == "crashed")
    (tmp_path / "b/.lock").write_text("an old lock file stays")
    with Scene(tmp_path, tmp_path / "b", tmp_path / "meta") as scene:
        yield scene


def copy_directory_id(scene: Scene) -> None:
    other = scene.root / ("b" if scene.target.name == "a" else "a")
    shutil.copy(other / "meta.properties", scene.target)


@pytest.mark.parametrize("place", ["a", "b", "meta"])
@table(
    {
        "ZooKeeper's folder": (lambda s: make_zookeeper_folder(s.target), "belongs to .*: remove one of them"),
        "no identity": (lambda s: (s.target / "meta.properties").write_text("version=0"), "cluster.id is missing"),
        "no meta.properties": (lambda s: (s.target / "meta.properties").unlink(), "[Rr]estore"),
        "another cluster": (lambda s: set_property(s.target, "cluster.id", OTHER_CLUSTER), OTHER_CLUSTER),
        "another node": (lambda s: set_property(s.target, "node.id", "7"), "to node 7 of cluster"),
        "the same directory id": (copy_directory_id, "directory id of another"),
        "locked": (Scene.hold_lock, "is in use by another"),
        "missing": (lambda s: shutil.rmtree(s.target), "not found in|is empty, but other log.dirs have data"),
    }
)
def test_each_directory(scene: Scene, place: str, damage: Damage, reason: str) -> None:
    scene.target = scene.root / place
    damage(scene)
    assert_node_refuses(scene, reason)


def add_new_directories(scene: Scene) -> None:
    scene.settings["log.dirs"] = ",".join(f"{scene.root}/{name}" for name in ("a", "new/1", "b", "new/2"))
    scene.options["port"] = scene.taken_port()


def copy_partition_twice(scene: Scene) -> None:
    """Move a partition out of the directory that the metadata names, into two others."""
    (partition,) = scene.target.glob("t-*")
    third = scene.root / "c"
    shutil.copytree(partition, third / partition.name)
    shutil.copy(scene.target / "meta.properties", third)
    set_property(third, "directory.id", None)
    with (shutil.move(partition, scene.root / "a" / partition.name) / SEGMENT).open("ab") as file:
        file.write(b"torn")
    scene.settings["log.dirs"] = ",".join(f"{scene.root}/{name}" for name in "abc")


def link_directory(scene: Scene) -> None:
    (scene.root / "link").symlink_to("a")
    scene.settings["log.dirs"] = ",".join(f"{scene.root}/{name}" for name in ("a", "b", "link"))


def use_controller_port(scene: Scene) -> None:
    port = scene.taken_port()
    scene.settings |= {
        "controller.quorum.bootstrap.servers": f"127.0.0.1:{port}",
        "process.roles": "broker,controller",
        "node.id": "1",
        "controller.listener.names": "CONTROLLER",
        "listeners": f"PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:{port}",
    }


OF_METADATA: dict[str, tuple[Damage, str]] = {
    "an unknown version": (lambda s: set_property(s.metadata, "version", "2"), "version '2', expected 1"),
    "an invalid node id": (lambda s: set_property(s.metadata, "node.id", "one"), "meta.properties: invalid literal"),
    "handed over": (lambda s: (s.metadata / "klamm.handed-over").touch(), "in a hand-over"),
    "an invalid quorum-state": (lambda s: (s.metadata / METADATA / "quorum-state").write_text("{"), "quorum-state"),
    "an invalid snapshot": (
        lambda s: (s.metadata / METADATA / f"{2:020}-{1:010}.checkpoint").touch(),
        "incomplete snapshot",
    ),
    "a newer metadata.version": (lambda s: set_level(s.metadata, "metadata.version", 99), "klamm reads"),
    "an older metadata.version": (lambda s: set_level(s.metadata, "metadata.version", 19), "klamm writes"),
    "a newer feature level": (lambda s: set_level(s.metadata, "share.version", 9), "share.version at level 9"),
    "an unknown feature": (lambda s: set_level(s.metadata, "other.version", 1), "other.version at level 1"),
}
OF_PARTITIONS: dict[str, tuple[Damage, str]] = {
    "another subdirectory": (lambda s: (s.target / "lost+found").mkdir(), "is not a partition directory"),
    "a lost partition": (Scene.remove_partitions, "no other broker has the records"),
}
OF_SETTINGS: dict[str, tuple[Damage, str]] = {
    "an invalid setting": (lambda s: s.settings.update({"num.partitions": "many"}), "num.partitions"),
    "a missing key store": (lambda s: s.settings.update(NO_KEY_STORE), "keys.p12"),
    "the client port": (lambda s: s.options.update(port=s.taken_port()), "already in use"),
    "the registry's port": (lambda s: s.options.update(registry=s.taken_port()), "already in use.*--registry"),
    "the control port": (lambda s: s.options.update(control=s.taken_port()), "already in use.*--control"),
    "one port for clients and controls": (lambda s: s.share_port("port", "control"), "the Kafka listener has"),
    "one port for the registry and controls": (lambda s: s.share_port("registry", "control"), "--registry has"),
}


@table(
    OF_METADATA
    | OF_PARTITIONS
    | OF_SETTINGS
    | {
        "no metadata log": (lambda s: shutil.rmtree(s.metadata / METADATA), "is missing or empty"),
        "a second metadata log": (
            lambda s: shutil.copytree(s.metadata / METADATA, s.target / METADATA),
            "set metadata.log.dir",
        ),
        "a partition twice": (copy_partition_twice, "delete the one in the directory that failed last"),
        "a directory under two names": (link_directory, "is in use by another"),
        "another node.id": (lambda s: s.settings.update({"node.id": "2"}), "set node.id=1"),
        "another CLUSTER_ID": (lambda s: s.environ.update(CLUSTER_ID=OTHER_CLUSTER), "use that cluster id"),
        "the controller's port": (use_controller_port, "already in use.*CONTROLLER"),
        "added directories": (add_new_directories, "already in use"),
    }
)
def test_a_node_with_data(scene: Scene, damage: Damage, reason: str) -> None:
    damage(scene)
    assert_node_refuses(scene, reason)


@pytest.mark.parametrize("options", [{}, {"release_version": "4.0"}], ids=["plain", "with feature levels"])
@table(OF_SETTINGS | {"no such level": (lambda s: s.options.update(features={"share.version": 9}), "share.version")})
def test_a_new_node(tmp_path: Path, options: dict[str, str], damage: Damage, reason: str) -> None:
    (tmp_path / "b").mkdir()
    with Scene(tmp_path, tmp_path / "b", tmp_path / "meta") as scene:
        scene.options |= options
        damage(scene)
        assert_node_refuses(scene, reason)


@table(
    OF_SETTINGS
    | {
        "another subdirectory": OF_PARTITIONS["another subdirectory"],
        "ZooKeeper's folder": (lambda s: make_zookeeper_folder(s.target), "from a Kafka in ZooKeeper mode"),
    }
)
def test_a_broker_whose_controller_runs_elsewhere(tmp_path: Path, damage: Damage, reason: str) -> None:
    (data := tmp_path / "data").mkdir()
    with Scene(tmp_path, data, data) as scene:
        scene.environ["CLUSTER_ID"] = OTHER_CLUSTER
        scene.settings |= {
            "log.dirs": str(data),
            "metadata.log.dir": str(data),
            "process.roles": "broker",
            "node.id": "1",
            "listeners": "PLAINTEXT://127.0.0.1:0",
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": f"2@127.0.0.1:{scene.taken_port()}",
        }
        damage(scene)
        assert_node_refuses(scene, reason)


@contextlib.asynccontextmanager
async def remote_controller(root: Path) -> AsyncIterator[Callable[..., ClusterSpec]]:
    """Run a controller, and yield a function that returns the spec of its broker."""
    ports = Ports(is_for_test=True)
    address = f"127.0.0.1:{ports.take('127.0.0.1')}"
    common = {"controller.listener.names": "CONTROLLER", "controller.quorum.voters": f"2@{address}"}
    own = {"process.roles": "controller", "node.id": "2", "listeners": f"CONTROLLER://{address}"}
    broker = common | {"process.roles": "broker", "node.id": "1", "listeners": "PLAINTEXT://127.0.0.1:0"}
    ports.release()
    async with running(ClusterSpec(data_dir=str(root / "controller"), settings=common | own), IN_OTHER_CLUSTER):
        yield lambda settings, **options: ClusterSpec(settings=broker | settings, **options)


def test_a_broker_learns_its_key_store_from_a_remote_controller(tmp_path: Path) -> None:
    stores = preset(parse_kinds("tls"), tmp_path / "keys", "127.0.0.1", 0).settings
    (location,) = (name for name in stores if name.endswith("ssl.keystore.location"))
    settings = {
        "log.dirs": f"{tmp_path}/data",
        "listeners": "PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT",
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": shutil.copy(stores[location], f"{tmp_path}/old.pem"),
    }
    change = f"listener.name.ssl.ssl.keystore.location={stores[location]}"

    async def run() -> None:
        async with remote_controller(tmp_path) as broker:
            with pytest.raises(ConfigError, match=r"keys\.p12"):
                missing = {"ssl.keystore.location": "/missing/keys.p12"}
                await start_and_stop(broker(settings | missing), IN_OTHER_CLUSTER)
            async with running(broker(settings), IN_OTHER_CLUSTER) as runner:
                words = ["kafka-configs", "--bootstrap-server", runner.ready()["bootstrap_servers"], "--alter"]
                words += ["--entity-type", "brokers", "--entity-name", "1", "--add-config", change]
                await asyncio.to_thread(subprocess.run, [sys.executable, "-m", "klamm", *words], check=True, timeout=60)
            (tmp_path / "old.pem").unlink()
            shutil.rmtree(tmp_path / "data")
            await start_and_stop(broker(settings), IN_OTHER_CLUSTER)

    asyncio.run(run())


def test_a_broker_with_a_remote_controller_compares_copies_without_changing_them(tmp_path: Path) -> None:
    settings = {"log.dirs": ",".join(f"{tmp_path}/{name}" for name in "abc")}
    seed = {"topics": [{"name": "t", "partitions": 1, "records": [{"value": "v"}]}]}

    async def run() -> None:
        async with remote_controller(tmp_path) as broker:
            await start_and_stop(broker(settings, seed=seed), IN_OTHER_CLUSTER)
            await start_and_stop(broker(settings), IN_OTHER_CLUSTER)  # reports the directory
            (partition,) = tmp_path.glob("?/t-0")
            with (partition / SEGMENT).open("ab") as file:
                file.write(b"torn")
            first, second = (tmp_path / name / "t-0" for name in "abc" if name != partition.parent.name)
            shutil.copytree(partition.rename(first), second)
            with unchanged(first), unchanged(second), pytest.raises(START_ERRORS, match="delete the one in"):
                await start_and_stop(broker(settings), IN_OTHER_CLUSTER)

    asyncio.run(run())


def test_the_same_directories_are_repaired_if_nothing_is_wrong(scene: Scene) -> None:
    """This also shows that the refused startups had something to change."""
    asyncio.run(start_and_stop(ClusterSpec(port=0, settings=directories_of(scene.root))))
    left = [name for name, file in tree(scene.root).items() if file and re.search(b"left over|torn", file[0])]
    assert left == []


def test_the_log_says_that_a_truncation_was_dropped(scene: Scene, caplog: pytest.LogCaptureFixture) -> None:
    scene.options["port"] = scene.taken_port()
    assert_node_refuses(scene, "already in use")
    assert re.search("(?s)truncated .*no file was changed", caplog.text)


def test_nothing_is_written_after_a_failed_commit(scene: Scene, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*_: object, **__: object) -> None:
        scene.enter_context(unchanged(scene.metadata / METADATA))
        raise OSError(errno.EIO, "the disk has failed")

    commit = StagedDisk.commit

    def failing_commit(staged: StagedDisk, dispensable: Collection[str]) -> object:
        staged.stage(str(scene.metadata), fail)
        return commit(staged, dispensable)

    monkeypatch.setattr(StagedDisk, "commit", failing_commit)
    with pytest.raises(OSError, match="the disk has failed"):
        asyncio.run(start_and_stop(ClusterSpec(port=0, settings=directories_of(scene.root))))
    assert not (scene.metadata / ".kafka_cleanshutdown").exists()


def test_an_unreadable_directory_goes_offline_and_stays_as_it_is(scene: Scene) -> None:
    set_property(scene.root / "a", "version", "2")
    with unchanged(scene.root / "a"):
        asyncio.run(start_and_stop(ClusterSpec(port=0, settings=directories_of(scene.root))))


def test_a_directory_that_cannot_be_changed_goes_offline(scene: Scene, caplog: pytest.LogCaptureFixture) -> None:
    set_property(scene.target, "directory.id", None)
    scene.target.chmod(0o500)
    scene.callback(scene.target.chmod, 0o700)
    with unchanged(scene.target):
        asyncio.run(start_and_stop(ClusterSpec(port=0, settings=directories_of(scene.root))))
    assert f"log directory {scene.target} is offline" in caplog.text


def test_a_directory_that_was_migrated_from_zookeeper_opens_and_keeps_its_version(scene: Scene) -> None:
    for name, value in {"version": "0", "node.id": None, "broker.id": "1", "directory.id": None}.items():
        set_property(scene.target, name, value)
    scene.options["port"] = scene.taken_port()
    assert_node_refuses(scene, "already in use")
    asyncio.run(start_and_stop(ClusterSpec(port=0, settings=directories_of(scene.root))))
    text = (scene.target / "meta.properties").read_text()
    assert re.search(r"directory.id=\S+\nbroker.id=1\nversion=0\n", text)
    assert [path.stat().st_size > 0 for path in scene.target.glob(f"t-?/{SEGMENT}")] == [True]


# -- the second node of a cluster --


@pytest.fixture(scope="module")
def cluster_data(tmp_path_factory: pytest.TempPathFactory) -> Path:
    root = tmp_path_factory.mktemp("cluster")
    with Cluster(brokers=2, data_dir=root, process=False) as cluster:
        cluster.create_topic("t", partitions=2, replication_factor=1)
        for partition in (0, 1):
            cluster.produce("t", ["v"], partition=partition)
    return root


@pytest.fixture
def cluster_scene(cluster_data: Path, tmp_path: Path) -> Iterator[Scene]:
    shutil.copytree(cluster_data, tmp_path, dirs_exist_ok=True)
    (tmp_path / ".lock").unlink()
    (tmp_path / "cluster.json").write_text('{"bootstrap_servers": "left by a killed process"}')
    add_work(tmp_path / "node-1/data", has_crashed=False)
    add_work(second := tmp_path / "node-2/data", has_crashed=True)
    with Scene(tmp_path, second, second) as scene:
        yield scene


def assert_cluster_refuses(scene: Scene, reason: str) -> None:
    options = {"data_dir": scene.root, "config": scene.settings, "brokers": 2, "process": False, **scene.options}
    with unchanged(scene.root), pytest.raises(ClusterError, match=reason), Cluster(**options):
        pass


@table(
    OF_METADATA
    | OF_PARTITIONS
    | OF_SETTINGS
    | {
        "ZooKeeper's folder": (lambda s: make_zookeeper_folder(s.target), "has the data of node 1"),
        "another cluster": (lambda s: set_property(s.target, "cluster.id", OTHER_CLUSTER), "different clusters"),
        "no meta.properties": (lambda s: (s.target / "meta.properties").unlink(), "no meta.properties"),
        "fewer nodes": (lambda s: s.options.update(brokers=1), "includes node 2"),
        "an added node": (lambda s: (s.options.update(brokers=3), s.remove_partitions()), "no other broker"),
    }
)
def test_a_cluster_with_data(cluster_scene: Scene, damage: Damage, reason: str) -> None:
    damage(cluster_scene)
    assert_cluster_refuses(cluster_scene, reason)


def test_a_node_refetches_a_metadata_log_that_recovery_truncates(tmp_path: Path) -> None:
    with Cluster(brokers=3, data_dir=tmp_path, process=False) as cluster:
        cluster.create_topic("t", replication_factor=3)
        cluster.produce("t", ["v"])
    longest = max(sorted(tmp_path.glob(f"node-?/data/{METADATA}/{SEGMENT}")), key=lambda file: file.stat().st_size)
    data = bytearray(longest.read_bytes())
    data[records.LOG_OVERHEAD + int.from_bytes(data[8:12]) + 70] ^= 1  # in the records of the second batch
    longest.write_bytes(data)
    (longest.parents[1] / ".kafka_cleanshutdown").unlink()
    for snapshot in longest.parent.glob("*.snapshot"):
        snapshot.unlink()
    with Cluster(brokers=3, data_dir=tmp_path, process=False):
        assert (longest.parents[1] / "t-0").exists()


def test_a_locked_node_of_a_cluster(cluster_scene: Scene, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("klamm.launch.directories._STOPPING_S", 0)
    cluster_scene.hold_lock()
    assert_cluster_refuses(cluster_scene, "in use")


@table(
    OF_SETTINGS
    | {
        "no such level": (lambda s: s.options.update(features={"share.version": 9}), "share.version"),
        "TLS without any setting": (lambda s: s.settings.update(ONLY_TLS), "ssl.keystore"),
    }
)
def test_a_new_cluster(tmp_path: Path, damage: Damage, reason: str) -> None:
    with Scene(tmp_path / "new/cluster", tmp_path, tmp_path) as scene, unchanged(tmp_path):
        damage(scene)
        assert_cluster_refuses(scene, reason)


# -- the commands --


def refusal_of(*words: object) -> str:
    done = subprocess.run([sys.executable, *map(str, words)], capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 1 and "Traceback" not in done.stderr
    return done.stderr


def test_klamm_start_with_several_brokers(cluster_scene: Scene) -> None:
    cluster_scene.remove_partitions()
    with unchanged(cluster_scene.root):
        said = refusal_of("-m", "klamm", "start", "--brokers", 2, "--port", 0, "--data-dir", cluster_scene.root)
    assert f"not found in {cluster_scene.target}" in said


@pytest.mark.parametrize("command", ["klamm start", "the image"])
def test_the_commands_explain_zookeepers_folder(tmp_path: Path, command: str) -> None:
    make_zookeeper_folder(data := tmp_path / "data")
    script = (Path(__file__).parents[2] / "container/klamm-run").read_text().replace("/tmp/", f"{tmp_path}{os.sep}")
    words = ["-m", "klamm", "start"] if command == "klamm start" else ["-c", script]
    with unchanged(data):
        said = refusal_of(*words, "--data-dir", data, "--host", "127.0.0.1", "--port", 0)
    assert re.search("from a Kafka in ZooKeeper mode.*Use another directory, or first migrate", said)
