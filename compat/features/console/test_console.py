"""Each feature of the web console, used once in headless Chromium."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Producer

from compat.clients.drive.build import node_package
from compat.harness.kafka_jars import program
from compat.harness.waiting import wait_until, wait_until_ready
from klamm.kproto import errors
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest, FindCoordinatorResponse
from klamm.kproto.messages.join_group import JoinGroupRequest, JoinGroupResponse
from klamm.server.config.authorizer_settings import STANDARD_AUTHORIZER
from klamm.testing.wire import WireClient

HERE = Path(__file__).resolve().parent
SCREENSHOTS = "KLAMM_SCREENSHOTS"
"""A folder for screenshots of each feature, also in dark colours and in a narrow window."""


@contextmanager
def console(directory: Path) -> Iterator[dict[str, Any]]:
    ready = directory / "ready.json"
    command = [sys.executable, "-m", "klamm", "start", "--memory", "--port", "0", "--ready-file", str(ready)]
    command += ["--console", "0", "--registry", "0", "--http-host", "kafka"]
    for setting in (f"authorizer.class.name={STANDARD_AUTHORIZER}", "super.users=User:ANONYMOUS", "broker.rack=east"):
        command += ["--override", setting]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as process:
        try:
            yield wait_until_ready(process, ready)
        finally:
            process.terminate()
            process.communicate()


def join(client: WireClient, member_id: str = "") -> JoinGroupResponse:
    request = JoinGroupRequest(
        group_id="readers",
        session_timeout_ms=300_000,
        rebalance_timeout_ms=300_000,
        member_id=member_id,
        protocol_type="consumer",
        protocols=[JoinGroupRequest.JoinGroupRequestProtocol(name="range", metadata=b"")],
    )
    return client.ask_newest(request, JoinGroupResponse)


@contextmanager
def waiting_member(bootstrap: str) -> Iterator[None]:
    """A group in which the second member waits for the first one to rejoin."""
    with WireClient(bootstrap, client_id="first") as first, WireClient(bootstrap, 600, client_id="second") as second:
        first.ask_newest(FindCoordinatorRequest(key_type=0, coordinator_keys=["readers"]), FindCoordinatorResponse)
        wait_until(lambda: join(first).error_code == errors.MEMBER_ID_REQUIRED, "the coordinator is ready")
        join(first, join(first).member_id)
        member_id = join(second).member_id

        def wait() -> None:
            with suppress(OSError, ValueError):  # the test ends first
                join(second, member_id)

        threading.Thread(target=wait, daemon=True).start()
        yield


def transact(producer: Producer, step: str) -> None:
    if step == "abort":
        producer.abort_transaction(60)
        return
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce("payments", b"a long value " * 100)
    producer.flush(60)


def send_with_new_producers(bootstrap: str, client_id: str) -> None:
    for _ in range(10):
        producer = Producer({"bootstrap.servers": bootstrap, "client.id": client_id})
        producer.produce("doubles", b"value")
        producer.flush(60)


@pytest.mark.needs("node", "npm", "chromium")
def test_features(tmp_path: Path) -> None:
    folder = Path(os.environ.get(SCREENSHOTS, tmp_path))
    package = node_package(HERE)
    with console(tmp_path) as ready, waiting_member(ready["bootstrap_servers"]):
        chromium = shutil.which("chromium")
        assert chromium is not None
        command = [program("node"), "features.js", ready["console"], chromium, str(folder)]
        command += ["looks"] if SCREENSHOTS in os.environ else []
        producer = Producer({"bootstrap.servers": ready["bootstrap_servers"], "transactional.id": "payments"})
        results = []
        with subprocess.Popen(command, cwd=package, stdout=subprocess.PIPE, text=True) as browser:
            for line in map(json.loads, browser.stdout or ()):
                if "do" in line:
                    transact(producer, line["do"])
                elif "mistake" in line:
                    send_with_new_producers(ready["bootstrap_servers"], line["mistake"])
                else:
                    results.append(line)
        producer.close()
    print(*results, sep="\n")
    assert browser.returncode == 0
    assert [result for result in results if "error" in result] == []
    assert len(results) == 26
