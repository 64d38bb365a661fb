"""Applications under test on Windows. `test_wine.py` runs this file with the Python for Windows."""

import json
import os
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from compat.harness.waiting import wait_until
from klamm.testing.applications.launches import CommandLaunch

BOOKINGS = """
import os
from confluent_kafka import Consumer
own = {"group.id": "g", "auto.offset.reset": "earliest", "enable.auto.commit": False}
consumer = Consumer({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"], **own})
consumer.subscribe(["orders"])
try:
    while True:
        if (record := consumer.poll(0.1)) is not None and not record.error():
            with open(os.path.join(os.environ["KLAMM_RUN_DIR"], "all rows"), "ab") as rows:
                rows.write(record.value() + b"\\n")
            consumer.commit(record, asynchronous=False)
except KeyboardInterrupt:
    consumer.close()
"""
ROWS = """
import pathlib, sys
(path,) = map(pathlib.Path, sys.argv[1:])
print(path.read_text() if path.exists() else "", end="")
"""
LISTENER = """
import socket, sys, time
server = socket.create_server(("127.0.0.1", 0))
print(server.getsockname()[1], "caf\\xe9", sys.argv[1:], flush=True)
time.sleep(600)
"""


@pytest.fixture
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return a folder whose app.py the command `billing` runs, by way of a batch file on the PATH."""
    (tmp_path / "my tools").mkdir()
    (tmp_path / "my tools/billing.cmd").write_text("@python app.py %*\n")
    monkeypatch.setenv("PATH", str(tmp_path / "my tools"), prepend=os.pathsep)
    return tmp_path


def is_listening(port: int) -> bool:
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", port)) == 0


def test_a_kill_ends_the_program_below_a_batch_file(project: Path) -> None:
    (project / "app.py").write_text(LISTENER)
    launch = CommandLaunch(["billing", "a b", "c&d"], os.environ, str(project), lambda _: None)
    wait_until(lambda: "\n" in launch.output)
    port, printed = launch.output.strip().split(" ", 1)
    assert printed == "café ['a b', 'c&d']"
    assert is_listening(int(port))
    launch.kill()
    wait_until(lambda: not is_listening(int(port)))
    wait_until(lambda: not launch.processes.has_processes())


def test_explore_reads_the_output_of_a_batch_file(project: Path) -> None:
    (project / "app.py").write_text(BOOKINGS)
    (project / "rows.py").write_text(ROWS)
    records = [{"value": value} for value in ("tea", "milk", "cake")]
    (project / "seed.json").write_text(json.dumps({"topics": [{"name": "orders", "records": records}]}))
    options = ["--seed", "seed.json", "--json", "found.json", "--output", 'python rows.py "{run_dir}/all rows"']
    command = [sys.executable, "-m", "klamm", "explore", *options, "--replay", "kill-before-commit", "--", "billing"]
    done = subprocess.run(command, cwd=project, input="", capture_output=True, errors="replace", check=False)
    print(done.stdout, done.stderr)
    (run,) = json.loads((project / "found.json").read_text())["runs"]
    assert run["verdict"] == "duplicated"
