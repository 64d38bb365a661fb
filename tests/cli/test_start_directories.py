"""`klamm start` refuses unusable directories with one line that has the reason, and changes nothing."""

from __future__ import annotations

import shutil
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from compat.harness.waiting import wait_until_ready
from klamm.kproto.messages.create_topics import CreateTopicsRequest, CreateTopicsResponse
from klamm.testing.wire import WireClient
from tests.cli.commands import run_here


def command(base: Path, *more: str) -> list[str]:
    dirs = f"log.dirs={base}/a,{base}/b"
    ready = str(base / "ready.json")
    return [
        sys.executable, "-m", "klamm", "start", "--port", "0", "--override", dirs, "--ready-file", ready, *more,
    ]  # fmt: skip


def run(base: Path, *more: str) -> subprocess.CompletedProcess[str]:
    return run_here(*command(base, *more)[3:])


def serve(base: Path) -> tuple[subprocess.Popen[str], str]:
    """Start a node on the two directories. Returns it and its address."""
    ready = base / "ready.json"
    ready.unlink(missing_ok=True)
    node = subprocess.Popen(
        command(base, "--stop-on-stdin-close"), stdin=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    )
    return node, wait_until_ready(node, ready)["bootstrap_servers"]


def stop(node: subprocess.Popen[str]) -> str:
    said = node.communicate(timeout=30)[1]
    assert node.returncode == 0, said
    return said


@pytest.fixture(scope="module")
def made(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Create the two log directories of a cleanly stopped node that has a topic `t` with four partitions."""
    base = tmp_path_factory.mktemp("node")
    node, address = serve(base)
    row = CreateTopicsRequest.CreatableTopic
    topic = row(name="t", num_partitions=4, replication_factor=1, assignments=[], configs=[])
    with WireClient(address) as client:
        request = CreateTopicsRequest(topics=[topic], timeout_ms=5000, validate_only=False)
        assert client.ask(request, 5, CreateTopicsResponse).topics[0].error_code == 0
    stop(node)
    return base


@pytest.fixture
def base(made: Path, tmp_path: Path) -> Path:
    for name in "ab":
        shutil.copytree(made / name, tmp_path / name)
    return tmp_path


def contents(base: Path) -> dict[str, bytes]:
    return {str(p.relative_to(base)): p.read_bytes() for p in sorted(base.rglob("*")) if p.is_file()}


def change(base: Path, name: str, old: str, new: str) -> None:
    path = base / name / "meta.properties"
    text = path.read_text()
    assert old in text
    path.write_text(text.replace(old, new))


def line_of(base: Path, name: str, key: str) -> str:
    return next(line for line in (base / name / "meta.properties").read_text().splitlines() if line.startswith(key))


def only(base: Path, name: str) -> Path:
    """Return the first partition directory in a log directory."""
    return min((base / name).glob("t-*"))


def put_a_partition_into_both(base: Path) -> None:
    """Copy a partition into both directories.

    One gets a new directory id, or the metadata could pick the right copy.
    """
    shutil.copytree(only(base, "b"), base / "a" / only(base, "b").name)
    change(base, "b", line_of(base, "b", "directory.id"), "directory.id=AAAAAAAAAAAAAAAAAAAAEQ")


REFUSED: dict[str, tuple[Callable[[Path], object], list[str]]] = {
    "a stranger": (lambda base: (base / "b/lost+found").mkdir(), ["b/lost+found", "not a partition directory"]),
    "another name": (lambda base: (base / "b/foo-bar").mkdir(), ["b/foo-bar"]),
    "a bad suffix": (lambda base: (base / "b/t-0-delete").mkdir(), ["b/t-0-delete"]),
    "a partition twice": (put_a_partition_into_both, ["is in", "/a", "/b"]),
    "another cluster": (
        lambda base: change(base, "b", line_of(base, "b", "cluster.id"), "cluster.id=x"),
        ["cluster x"],
    ),
    "another node": (lambda base: change(base, "b", "node.id=1", "node.id=2"), ["node 2"]),
    "one id for two": (
        lambda base: change(base, "b", line_of(base, "b", "directory.id"), line_of(base, "a", "directory.id")),
        ["directory id of another"],
    ),
    "no identity, but data": (lambda base: (base / "b/meta.properties").unlink(), ["no meta.properties", "t-"]),
    "no identity at all": (lambda base: (base / "b/meta.properties").write_text("hello"), ["cluster.id is missing"]),
    "the metadata's own directory": (
        lambda base: (base / "a/meta.properties").write_text("version=7"),
        ["/a, the directory of the metadata log", "version '7'"],
    ),
    "metadata elsewhere": (
        lambda base: shutil.copytree(base / "a/__cluster_metadata-0", base / "b/__cluster_metadata-0"),
        ["b/__cluster_metadata-0"],
    ),
}  # fmt: skip


@pytest.mark.parametrize("name", REFUSED)
def test_refused(base: Path, name: str) -> None:
    spoil, words = REFUSED[name]
    spoil(base)
    before = contents(base)
    failed = run(base)
    assert failed.returncode == 1, failed.stderr
    assert "Traceback" not in failed.stderr
    (told,) = [line for line in failed.stderr.splitlines() if line.startswith("klamm: ")]
    assert all(word in told for word in words), told
    assert contents(base) == before


def test_another_node_id_is_asked_for(base: Path) -> None:
    failed = run(base, "--override", "node.id=5")
    assert failed.returncode == 1 and "node 1" in failed.stderr and "node.id=5" in failed.stderr


def test_a_running_node_is_left_alone(base: Path) -> None:
    node, _ = serve(base)
    failed = run(base)
    assert failed.returncode == 1 and "in use" in failed.stderr and len(failed.stderr.splitlines()) == 1
    stop(node)


def test_an_offline_directory_and_a_stray(base: Path) -> None:
    """Recoverable problems are handled and logged."""
    (base / "a/zz-7").mkdir()
    shutil.rmtree(base / "b")
    (base / "b").write_text("a file")
    node, address = serve(base)
    said = stop(node)
    assert "/b is offline" in said and "a/zz-7 is unknown to the metadata: renamed to zz-7." in said
    assert [path.name.rpartition("-")[2] for path in (base / "a").glob("zz-*")] == ["stray"]
    assert address and "Traceback" not in said


@pytest.mark.posix("permissions are not set with chmod")
def test_a_directory_without_permission(base: Path) -> None:
    (base / "b").chmod(0)
    try:
        node, _ = serve(base)
        assert "/b is offline: Permission denied" in stop(node)
    finally:
        (base / "b").chmod(0o755)
