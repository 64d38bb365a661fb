"""`--ready-file`: which files are replaced, and which are refused."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from compat.harness.ports import free_port
from klamm.cli.ready_file import prepare_ready_file, replacing_ready_file, write_ready
from klamm.server.config.values import ConfigError

READY = {"bootstrap_servers": "127.0.0.1:1", "nodes": []}


def written(path: Path) -> None:
    prepare_ready_file(str(path))
    write_ready(str(path), READY)


def test_a_new_file_an_empty_one_and_that_of_an_earlier_start(tmp_path: Path) -> None:
    path = tmp_path / "ready.json"
    written(path)
    assert json.loads(path.read_text()) == READY
    prepare_ready_file(str(path))
    assert not path.exists(), "a program that waits for the file must not see the old one"
    path.touch()
    written(path)
    assert json.loads(path.read_text()) == READY
    assert os.listdir(tmp_path) == ["ready.json"]


@pytest.mark.parametrize(
    "text",
    [
        '{"name": "my project"}',
        "[1]",
        "3",
        "notes",
        '["bootstrap_servers"]',
        '{"bootstrap_servers": "a:1", "topic": "t"}',
    ],
)
def test_other_data_is_left_alone(tmp_path: Path, text: str) -> None:
    path = tmp_path / "package.json"
    path.write_text(text)
    with pytest.raises(ConfigError, match="has other data"):
        prepare_ready_file(str(path))
    assert path.read_text() == text


@pytest.mark.posix("symbolic links need a privilege")
def test_a_link_is_followed(tmp_path: Path) -> None:
    target, link = tmp_path / "target", tmp_path / "link"
    link.symlink_to(target)
    written(link)
    assert link.is_symlink()
    assert json.loads(target.read_text()) == READY


@pytest.mark.posix("it has no named pipes among files")
def test_a_pipe_is_written_to_and_stays_one(tmp_path: Path) -> None:
    path = tmp_path / "pipe"
    os.mkfifo(path)
    reader = os.open(path, os.O_RDONLY | os.O_NONBLOCK)
    try:
        written(path)
        assert json.loads(os.read(reader, 1000)) == READY
        assert path.is_fifo()
    finally:
        os.close(reader)


@pytest.mark.posix("it has no named pipes among files")
def test_a_pipe_that_nothing_reads_is_no_reason_to_end(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    path = tmp_path / "pipe"
    os.mkfifo(path)
    written(path)
    assert "no process reads the pipe" in caplog.text


@pytest.mark.posix("it has no /dev/fd")
def test_a_pipe_without_a_path_of_its_own() -> None:
    reader, writer = os.pipe()
    try:
        written(Path(f"/dev/fd/{writer}"))
        assert json.loads(os.read(reader, 1000)) == READY
    finally:
        os.close(reader)
        os.close(writer)


def test_standard_output(capsys: pytest.CaptureFixture[str]) -> None:
    written(Path("-"))
    assert json.loads(capsys.readouterr().out) == READY


@pytest.mark.parametrize("name", [pytest.param("/dev/stdout", marks=pytest.mark.posix("it has no /dev/stdout")), "log"])
def test_a_file_that_the_output_goes_to_keeps_the_log(tmp_path: Path, name: str) -> None:
    code = (
        "import sys; from klamm.cli.ready_file import *; prepare_ready_file(sys.argv[1]); print('before', flush=True)\n"
        "write_ready(sys.argv[1], {'bootstrap_servers': ''}); print('after')"
    )
    with open(tmp_path / "log", "w", encoding="utf-8") as output:
        subprocess.run([sys.executable, "-c", code, name], cwd=tmp_path, stdout=output, check=True)
    assert (tmp_path / "log").read_text() == 'before\n{"bootstrap_servers": ""}\nafter\n'


@pytest.mark.parametrize("name", ["missing/ready.json", "."])
def test_a_place_that_cannot_be_written_is_named_before_the_start(tmp_path: Path, name: str) -> None:
    with pytest.raises(ConfigError, match="--ready-file"):
        prepare_ready_file(str(tmp_path / name))


def test_a_refused_startup_does_not_bring_back_the_file_of_a_stopped_server(tmp_path: Path) -> None:
    path = tmp_path / "ready.json"
    write_ready(str(path), {**READY, "bootstrap_servers": f"127.0.0.1:{free_port()}"})
    with pytest.raises(OSError, match="refused"), replacing_ready_file(str(path)):
        raise OSError("refused")
    assert not path.exists()
