"""`klamm start --registry` as a process."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from compat.harness.waiting import wait_until_ready
from klamm.kproto.messages.metadata import MetadataRequest, MetadataResponse
from klamm.testing.wire import WireClient

KLAMM = [sys.executable, "-m", "klamm", "start"]


@contextmanager
def started(directory: Path, *arguments: str) -> Iterator[dict[str, Any]]:
    ready = directory / "ready.json"
    command = [*KLAMM, "--port", "0", "--ready-file", str(ready), "--data-dir", str(directory / "data"), *arguments]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as process:
        try:
            yield wait_until_ready(process, ready)
        finally:
            process.terminate()
            process.communicate()
            ready.unlink(missing_ok=True)


def call(url: str, body: Any = None) -> Any:
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(url, data, {"Content-Type": "application/json"} if data else {})
    try:
        with urllib.request.urlopen(request, timeout=60) as response:
            return json.load(response)
    except urllib.error.HTTPError as error:
        raise AssertionError(error.read().decode()) from None


def test_schemas_survive_a_restart(tmp_path: Path) -> None:
    with started(tmp_path, "--registry", "0") as ready:
        url = ready["registry"]
        assert call(f"{url}/subjects") == []
        assert call(f"{url}/subjects/a/versions", {"schema": '"int"'})["id"] == 1
    assert [path.name for path in (tmp_path / "data").glob("_schemas-*")] == ["_schemas-0"]
    with started(tmp_path, "--registry", "0") as ready:
        url = ready["registry"]
        assert call(f"{url}/schemas/ids/1")["schema"] == '"int"'
        assert call(f"{url}/subjects/b/versions", {"schema": '"long"'})["id"] == 2


def test_another_broker_goes_on_when_the_primary_is_killed(tmp_path: Path) -> None:
    with started(tmp_path, "--registry", "0", "--brokers", "3") as ready:
        urls = ready["registry"].split(",")
        assert len(urls) == 3
        ids = {}

        def register(number: int) -> None:
            schema = {"schema": json.dumps({"type": "fixed", "name": f"F{number}", "size": 1})}
            ids[number] = call(f"{urls[number % len(urls)]}/subjects/s{number}/versions", schema)["id"]

        for number in range(6):
            register(number)
        assert list(ids.values()) == [1, 2, 3, 4, 5, 6]
        with WireClient(ready["bootstrap_servers"].split(",")[0]) as client:
            wanted = [MetadataRequest.MetadataRequestTopic(name="_schemas")]
            found = client.ask_newest(MetadataRequest(topics=wanted), MetadataResponse)
        leader = found.topics[0].partitions[0].leader_id
        (index,) = (i for i, node in enumerate(ready["nodes"]) if node["id"] == leader)
        os.kill(ready["nodes"][index]["pid"], signal.SIGTERM if sys.platform == "win32" else signal.SIGKILL)
        del urls[index]
        for number in range(6, 12):
            register(number)
        assert len(set(ids.values())) == 12
        for number, schema_id in ids.items():
            assert call(f"{urls[0]}/subjects/s{number}/versions/latest")["id"] == schema_id


def test_on_the_common_port(tmp_path: Path) -> None:
    with started(tmp_path, "--http", "0") as ready:
        assert call(f"{ready['registry']}/subjects/a/versions", {"schema": '"int"'})["id"] == 1


def test_it_is_off_by_default(tmp_path: Path) -> None:
    with started(tmp_path) as ready:
        assert "registry" not in ready
    code = (
        "import sys, klamm.cli.start, klamm.server.node\n"
        "services = ('h11', 'klamm.http', 'klamm.registry', 'klamm.rest', 'klamm.metrics', 'klamm.console')\n"
        "print([name for name in sys.modules if name.startswith(services)])"
    )
    assert subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True).stdout == "[]\n"


@pytest.mark.parametrize(
    ("arguments", "reason"),
    [
        (["--registry", "70000"], "--registry: 70000 is not valid; expected a port from 0 to 65535"),
        (["--registry", "65535", "--brokers", "2"], "expected a port with 1 more above it, up to 65535"),
        (["--registry", "x"], "invalid int value: 'x'"),
    ],
)
def test_invalid_arguments(tmp_path: Path, arguments: list[str], reason: str) -> None:
    command = [*KLAMM, "--data-dir", str(tmp_path / "data"), "--port", "0", *arguments]
    ended = subprocess.run(command, capture_output=True, text=True, check=False, timeout=30)
    assert ended.returncode != 0
    assert reason in ended.stderr
    assert "Traceback" not in ended.stderr
