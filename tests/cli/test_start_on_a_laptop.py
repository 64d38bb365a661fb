"""`klamm start` and `Cluster` under the rules of macOS, and in folders with odd names or with Python modules."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from kafka import KafkaConsumer, KafkaProducer, TopicPartition

from compat.harness.waiting import wait_until_ready
from klamm.cli.main import main
from klamm.kproto.messages.describe_configs import DescribeConfigsRequest, DescribeConfigsResponse
from klamm.testing import Cluster, ClusterError
from klamm.testing.wire import WireClient

MACOS = """
import errno, fcntl, os, resource, struct, sys

def flock(fd, how):
    # One table for flock and POSIX locks, in which the open file owns the first: Linux has that under another name.
    kind = fcntl.F_UNLCK if how & fcntl.LOCK_UN else fcntl.F_WRLCK
    fcntl.fcntl(fd, OFD_SETLK, struct.pack("hhqqi4x", kind, 0, 0, 0, 0))

def without_proc(path, *rest, real=os.open, **more):
    return real("/nowhere" if str(path).startswith("/proc/") else path, *rest, **more)

def setrlimit(which, limits, real=resource.setrlimit):
    if limits[0] > 10240:
        raise ValueError("current limit exceeds maximum limit")
    real(which, limits)

OFD_SETLK, fcntl.flock, os.open, resource.setrlimit = fcntl.F_OFD_SETLK, flock, without_proc, setrlimit
setrlimit(resource.RLIMIT_NOFILE, (256, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
del os.posix_fallocate, os.fdatasync, fcntl.F_OFD_SETLK, resource.RUSAGE_THREAD
from klamm.cli.main import main
sys.exit(main(sys.argv[1:]))
"""
ODD = ["Drive - Example, Inc", "a,b", "Bücher 本", "-dash"]
if sys.platform != "win32":
    ODD += [" space ", "back\\slash", "${env:HOME}"]


@contextmanager
def killed_after(program: list[str], folder: Path, *arguments: str) -> Iterator[tuple[str, int]]:
    """Start a broker, yield its address and process id, and kill it afterwards."""
    ready = folder / "ready.json"
    ready.unlink(missing_ok=True)
    command = [sys.executable, *program, "start", "--port", "0", "--ready-file", str(ready), *arguments]
    with subprocess.Popen(command, cwd=folder, stderr=subprocess.PIPE, text=True) as process:
        try:
            yield wait_until_ready(process, ready)["bootstrap_servers"], process.pid
        finally:
            process.kill()


@pytest.mark.skipif(sys.platform != "linux", reason="imitates macOS with the means of Linux")
def test_the_rules_of_macos(tmp_path: Path) -> None:
    import resource

    values = [b"%d" % number for number in range(50)]
    preallocated = ("--override", "log.preallocate=true", "--override", "log.segment.bytes=1048576")
    with killed_after(["-c", MACOS], tmp_path, *preallocated) as (address, pid):
        soft, hard = resource.prlimit(pid, resource.RLIMIT_NOFILE)
        assert soft == min(hard, 10240)
        producer = KafkaProducer(bootstrap_servers=address, acks="all")
        for sent in [producer.send("t", value) for value in values]:
            sent.get(30)
        producer.close()
        command = [sys.executable, "-c", MACOS, "start", "--port", "0"]
        second = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=60, check=False)
        assert second.returncode == 1 and "in use by another" in second.stderr
    with killed_after(["-c", MACOS], tmp_path) as (address, _):
        consumer = KafkaConsumer(bootstrap_servers=address, auto_offset_reset="earliest", consumer_timeout_ms=30_000)
        consumer.assign([TopicPartition("t", 0)])
        assert [next(consumer).value for _ in values] == values
        consumer.close()


def formatted(folder: Path) -> list[Path]:
    return sorted(path.parent for path in folder.rglob("meta.properties"))


def described_log_dirs(address: str) -> str | None:
    row = DescribeConfigsRequest.DescribeConfigsResource(
        resource_type=4, resource_name="1", configuration_keys=["log.dirs"]
    )
    with WireClient(address) as client:
        return (
            client.ask(DescribeConfigsRequest(resources=[row]), 4, DescribeConfigsResponse).results[0].configs[0].value
        )


@pytest.mark.parametrize("name", ODD)
def test_odd_folders(name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    folder = tmp_path / name
    folder.mkdir()
    monkeypatch.chdir(folder)
    assert main(["format"]) == main(["format", f"--data-dir={name}"]) == 0
    assert main(["format", "--override", "log.dirs=a, b", "--override", "metadata.log.dir=m"]) == 0
    with Cluster(data_dir=name) as cluster:
        cluster.create_topic("t")
        assert described_log_dirs(cluster.bootstrap_servers) == str(folder / name)
    assert main(["log", "verify", "--", name]) == 0
    assert (folder / name / "t-0").is_dir()
    assert formatted(tmp_path) == sorted(folder / each for each in ("klamm-data", name, "a", "b", "m"))


def test_a_cluster_in_an_odd_folder(tmp_path: Path) -> None:
    with Cluster(data_dir=str(tmp_path / "a, b"), brokers=2):
        assert formatted(tmp_path) == [tmp_path / "a, b" / f"node-{number}/data" for number in (1, 2)]
    with pytest.raises(ClusterError, match=r"includes node 2: use its --brokers"):
        Cluster(data_dir=str(tmp_path / "a, b")).start()


def test_a_child_process_imports_nothing_from_the_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for module in ("queue", "klamm"):
        (tmp_path / f"{module}.py").write_text("raise SystemExit('imported from the folder')")
    monkeypatch.chdir(tmp_path)
    with Cluster(process=True, data_dir="-a, b"):
        assert formatted(tmp_path) == [tmp_path / "-a, b"]


def test_data_in_the_directories_of_a_split_path_is_used(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """An earlier version took `Example, Inc/shop/klamm-data` for two directories."""
    caplog.set_level("WARNING", "klamm")
    shop, blog = (tmp_path / "Example, Inc" / name for name in ("shop", "blog"))
    shop.mkdir(parents=True)
    blog.mkdir()
    monkeypatch.chdir(shop)
    assert main(["format", "--override", f"log.dirs={tmp_path}/Example,Inc/shop/klamm-data"]) == 0
    first, second = parts = tmp_path / "Example", shop / "Inc/shop/klamm-data"
    with Cluster(data_dir="klamm-data") as cluster:
        cluster.create_topic("t", partitions=2)
    assert formatted(tmp_path) == sorted(parts) and f"the data is in {first} and {second}" in caplog.text
    # Another project must not take over the first of these directories.
    monkeypatch.chdir(blog)
    with Cluster(data_dir="klamm-data") as cluster:
        assert cluster.topics() == []
    # Follow the steps that the warning gives.
    monkeypatch.chdir(shop)
    first.rename(shop / "klamm-data")
    (second / "t-1").rename(shop / "klamm-data/t-1")
    with Cluster(data_dir="klamm-data") as cluster:
        assert cluster.topics() == ["t"] and described_log_dirs(cluster.bootstrap_servers) == str(shop / "klamm-data")
