"""Runs klamm's commands in a clean environment, as processes or inside the test's process."""

from __future__ import annotations

import io
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stderr, redirect_stdout
from pathlib import Path
from unittest.mock import patch

from compat.harness.waiting import wait_until_ready
from klamm.cli.main import main

KLAMM = [sys.executable, "-m", "klamm"]
QUICK = {
    "KAFKA_CONTROLLER_QUORUM_ELECTION_TIMEOUT_MS": "100",
    "KAFKA_CONTROLLER_QUORUM_ELECTION_BACKOFF_MAX_MS": "100",
    "KAFKA_BROKER_HEARTBEAT_INTERVAL_MS": "100",
    "KAFKA_METADATA_MAX_IDLE_INTERVAL_MS": "100",
    "KAFKA_REPLICA_FETCH_BACKOFF_MS": "20",
    "KAFKA_REPLICA_FETCH_WAIT_MAX_MS": "100",
}
"""Short election timeouts. With Kafka's defaults, a cluster takes seconds to start and stop."""


def clean_environment(**more: str) -> dict[str, str]:
    return {**{k: v for k, v in os.environ.items() if not k.startswith("KAFKA_")}, **more}


def run(*arguments: str, timeout_s: float = 30, **environment: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [*KLAMM, *arguments],
        capture_output=True,
        text=True,
        timeout=timeout_s,
        env=clean_environment(**environment),
        check=False,
    )


def run_here(*arguments: str, **environment: str) -> subprocess.CompletedProcess[str]:
    """Run a command like `run`, but in this process. Only for commands that exit instead of serving."""
    out, err = io.StringIO(), io.StringIO()
    with (
        patch.dict(os.environ, clean_environment(**environment), clear=True),
        redirect_stdout(out),
        redirect_stderr(err),
    ):
        try:
            status = main(arguments)
        except SystemExit as ended:
            status = ended.code
    return subprocess.CompletedProcess(arguments, status, out.getvalue(), err.getvalue())


@contextmanager
def started(directory: Path, *arguments: str, **environment: str) -> Iterator[tuple[subprocess.Popen[str], dict]]:
    ready = directory / "ready.json"
    process = subprocess.Popen(
        [*KLAMM, "start", "--port", "0", "--ready-file", str(ready), *arguments],
        stderr=subprocess.PIPE,
        text=True,
        cwd=directory,
        env=clean_environment(**QUICK | environment),
    )
    try:
        yield process, wait_until_ready(process, ready)
    finally:
        if process.poll() is None:
            process.kill()
        process.wait()
        process.stderr.close()
        ready.unlink(missing_ok=True)
