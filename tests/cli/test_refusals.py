"""Input past a limit, and ports that are in use."""

import itertools
import socket
import subprocess
import sys

import pytest

from klamm.cli import record_streams
from klamm.cli.main import main
from klamm.launch import seed_file


def refusal(command, folder):
    words = [sys.executable, "-m", "klamm", *command.split()]
    done = subprocess.run(words, cwd=folder, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode in (1, 2)
    assert "Traceback" not in done.stderr
    return done.stderr


def test_a_huge_seed(tmp_path, monkeypatch):
    monkeypatch.setattr(seed_file, "_SEED_BYTES_MAX", 3)
    (tmp_path / "seed").write_text("# no")
    with pytest.raises(OSError, match="larger than the limit"):
        seed_file.read_seed(str(tmp_path / "seed"))


def test_too_many_items(tmp_path):
    (tmp_path / "e.toml").write_text('command = "true"\ninput = "true"\nitems = 1_000_001')
    assert "at most 1000000" in refusal("explore --config e.toml", tmp_path)


def test_a_long_line_is_refused_before_its_end(monkeypatch):
    monkeypatch.setattr(record_streams, "_LINE_BYTES_MAX", 10)
    chunks = itertools.chain([b"short\n"] * 5, [b"x"] * 12)
    with pytest.raises(ValueError, match="line 6 is longer"):
        list(record_streams.split_lines(chunks))
    assert list(chunks) == [b"x"]


@pytest.mark.parametrize("options", ["--port", "--registry", "--control", "--brokers 1 --port", "--brokers 1 --http"])
def test_a_taken_port_names_its_option(tmp_path, options):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        error = refusal(f"start --memory --port 0 {options} {taken.getsockname()[1]}", tmp_path)
    assert f"address already in use; choose another port with {options.split()[-1]}" in error


@pytest.mark.parametrize(
    "command",
    [
        "users create alice --pasword hunter2", "users create --pasword=hunter2 alice", "--pasword hunter2 users list",
        "users --pasword hunter2 create alice", "consume t --f=hunter2", "consume t -Xhunter2",
        "start --confg ssl.key.password=hunter2", "users create alice -pasword hunter2",
    ],
)  # fmt: skip
def test_an_unknown_option_is_named_without_its_value(command, capsys):
    with pytest.raises(SystemExit, match="2"):
        main(command.split())
    message, option = capsys.readouterr().err, next(word for word in command.split() if word.startswith("-"))
    name = option.partition("=")[0] if option.startswith("--") else option[:2]
    assert "hunter2" not in message and f" {name}" in message


def test_an_extra_word_beside_a_long_option_is_named(capsys):
    with pytest.raises(SystemExit, match="2"):
        main(["produce", "orders", "extra", "--json"])
    assert "unrecognized arguments: extra" in capsys.readouterr().err
