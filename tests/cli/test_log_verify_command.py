"""`klamm log verify` and `dump` while a broker writes, and their output."""

from __future__ import annotations

import json
import os
import shutil
import signal
import subprocess
import sys
import threading
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from kafka import KafkaProducer

from compat.harness.waiting import wait_until, wait_until_ready
from klamm.cli.main import main
from klamm.testing import Cluster
from tests.log.data_directory import flip, make_data_directory


@pytest.fixture(scope="module")
def sound(tmp_path_factory: pytest.TempPathFactory) -> Path:
    path = tmp_path_factory.mktemp("sound") / "data"
    make_data_directory(path)
    return path


@pytest.mark.parametrize("command", ["verify", "repair"])
@pytest.mark.parametrize(
    ("data", "given", "owner"),
    [("node-1/data", "node-1", "node"), ("node-2/data", "", "cluster"), ("node-1", "", "cluster")],
)
def test_a_node_is_not_taken_for_a_partition(sound, tmp_path, capsys, command, data, given, owner):
    shutil.copytree(sound, tmp_path / data)
    files = sorted(tmp_path.rglob("*"))
    assert main(["log", command, str(tmp_path / given)]) == 2
    message = f"directory of a {owner}: give a data directory, such as {(tmp_path / data).as_posix()}\n"
    assert message in capsys.readouterr().err
    assert sorted(tmp_path.rglob("*")) == files
    assert main(["log", command, str(tmp_path / data)]) == 0


def test_a_node_without_meta_properties_is_not_taken_for_a_partition(tmp_path, capsys):
    (tmp_path / "node-1/data").mkdir(parents=True)
    assert main(["log", "verify", str(tmp_path / "node-1")]) == 2
    assert "directory of a node" in capsys.readouterr().err


@pytest.mark.parametrize("command", ["verify", "repair"])
def test_an_empty_partition_is_checked_although_a_checkpoint_is_unreadable(sound, tmp_path, capsys, command):
    shutil.copytree(sound / "t-0", tmp_path / "t-0", ignore=lambda _, names: set(names) - {"partition.metadata"})
    (tmp_path / "recovery-point-offset-checkpoint").mkdir()
    assert main(["log", command, str(tmp_path / "t-0")]) == 0
    assert capsys.readouterr().err.count("cannot check for lost segments") == 1


def test_repair_does_not_hide_lost_segments_if_the_checkpoint_is_unreadable(sound, tmp_path, capsys):
    shutil.copytree(sound / "t-0", tmp_path / "t-0", ignore=shutil.ignore_patterns("*.log"))
    (tmp_path / "recovery-point-offset-checkpoint").mkdir()
    files = sorted((tmp_path / "t-0").iterdir())
    assert main(["log", "repair", str(tmp_path / "t-0")]) == 2
    assert sorted((tmp_path / "t-0").iterdir()) == files
    assert capsys.readouterr().err.count("cannot check for lost segments") == 1
    assert main(["log", "repair", str(tmp_path)]) == 2
    assert "recovery-point-offset-checkpoint: " in capsys.readouterr().err


@pytest.mark.parametrize(
    ("name", "missing", "status"),
    [("node-0", ["0*", "leader*"], 0), ("node-0", ["partition.metadata"], 1), ("node-events-0", ["*"], 1)],
)
def test_a_partition_is_checked_although_it_contains_a_directory_named_data(sound, tmp_path, name, missing, status):
    shutil.copytree(sound / "t-0", tmp_path / name, ignore=shutil.ignore_patterns(*missing))
    (tmp_path / name / "data").mkdir()
    assert main(["log", "verify", str(tmp_path / name)]) == status


def test_a_data_directory_is_checked_although_it_contains_a_node(sound, tmp_path):
    shutil.copytree(sound, tmp_path / "data")
    shutil.copytree(sound, tmp_path / "data/node-1/data")
    assert main(["log", "verify", str(tmp_path / "data")]) == 1


def test_lines_and_exit_status(sound: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["log", "verify", str(sound)]) == 0
    assert capsys.readouterr().out.startswith("2 partitions, ")
    data = tmp_path / "data"
    shutil.copytree(sound, data)
    path = sorted((data / "t-0").glob("*.log"))[1]
    flip(path, 100)
    assert main(["log", "verify", str(data)]) == 1
    first, second, *_, last = capsys.readouterr().out.splitlines()
    assert first.startswith(f"ERROR: {path} at byte ") and first.endswith("[corrupt_batch]")
    assert second.startswith("    at the next start: ")
    assert "1 error" in last
    assert main(["log", "verify", str(data / "t-0")]) == 1
    assert main(["log", "verify", str(tmp_path / "missing")]) == 2
    capsys.readouterr()
    (data / ".kafka_cleanshutdown").unlink()
    assert main(["log", "verify", "--json", "--quiet", str(data)]) == 1
    rows = [json.loads(line) for line in capsys.readouterr().out.splitlines()]
    assert {row["fact"] for row in rows} == {"finding", "summary"}
    assert all(row["severity"] != "info" for row in rows[:-1])
    assert (rows[-1]["partitions"], rows[-1]["error"]) == (2, 1)


def test_a_single_note_is_called_a_note(sound: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    data = shutil.copytree(sound, tmp_path / "data")
    (data / ".kafka_cleanshutdown").unlink()
    main(["log", "verify", str(data)])
    assert capsys.readouterr().out.endswith(" warnings, 1 note\n")


@pytest.mark.parametrize("arguments", [[], ["dump"], ["verify"], ["repair"]], ids=str)
def test_help(arguments: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as ended:
        main(["log", *arguments, "--help"])
    assert ended.value.code == 0
    out = capsys.readouterr().out
    assert "usage: klamm log" in out and (not arguments or "exit status" in out)


def test_no_progress_where_nobody_watches(sound: Path) -> None:
    done = subprocess.run(
        [sys.executable, "-m", "klamm", "log", "verify", str(sound)], capture_output=True, text=True, check=True
    )
    assert done.stderr == ""


def start(directory: Path) -> tuple[subprocess.Popen[bytes], dict[str, Any]]:
    ready = directory / "ready.json"
    broker = subprocess.Popen(
        [sys.executable, "-m", "klamm", "start", "--port", "0", "--data-dir", str(directory / "data"),
         "--ready-file", str(ready), "--override", "log.segment.bytes=1048576"],
        stderr=subprocess.DEVNULL,
    )  # fmt: skip
    return broker, wait_until_ready(broker, ready)


@pytest.mark.posix("a test cannot send Ctrl-C to one child")
def test_beside_a_running_broker(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """Files that are being written do not look damaged. Nothing is locked or changed, and the broker continues."""
    broker, told = start(tmp_path)
    data, stop, sent = tmp_path / "data", threading.Event(), []

    def produce() -> None:
        producer = KafkaProducer(bootstrap_servers=told["bootstrap_servers"], linger_ms=1)
        while not stop.is_set():
            for _ in range(200):
                producer.send("busy", b"v" * 300)
            producer.flush()
            sent.append(200)
        producer.close()

    def has_sent_more(before: int) -> bool:
        return len(sent) > before

    writing = threading.Thread(target=produce)
    try:
        writing.start()
        wait_until(lambda: len(sent) >= 3)
        for _ in range(6):
            before = len(sent)
            assert main(["log", "verify", "--json", "--deep", str(data)]) == 0, capsys.readouterr().out[-2000:]
            assert main(["log", "dump", "--json", str(data)]) == 0, capsys.readouterr().out[-2000:]
            assert '"code": "in_use"' in capsys.readouterr().out
            assert main(["log", "repair", str(data)]) == 2
            wait_until(partial(has_sent_more, before))
    finally:
        stop.set()
        writing.join(20)
        os.kill(broker.pid, signal.SIGTERM)
        assert broker.wait(20) == 0
    assert main(["log", "verify", "--deep", str(data)]) == 0


@pytest.mark.parametrize("command", [["verify"], ["dump"], ["repair"], ["repair", "--dry-run"]])
def test_no_tool_passes_on_a_folder_without_data(command, tmp_path):
    assert main(["log", *command, str(tmp_path)]) != 0


def test_the_unwritten_indexes_of_a_running_broker_are_one_note(tmp_path, capsys):
    with Cluster(topics=["orders:5"], data_dir=tmp_path) as cluster:
        for partition in range(5):
            cluster.produce("orders", "tea", partition=partition)
        (directory,) = {str(path.parent) for path in tmp_path.rglob("orders-0")}
        assert main(["log", "verify", directory]) == 0
        text = capsys.readouterr().out
        assert main(["log", "verify", directory, "--json"]) == 0
    count = capsys.readouterr().out.count("missing_index")
    assert count >= 10 and text.count("missing_index") == 1 and f"{count - 1} more" in text
