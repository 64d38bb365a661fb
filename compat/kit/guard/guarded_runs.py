"""For the guard's tests: runs the kit on a cluster that holds someone else's data, and checks that data."""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from compat.harness.cluster import ClusterTarget
from compat.harness.kafka_jars import ROOT
from compat.kit import pairs
from compat.kit.guard.owner import SETTINGS, Owner

OF_CLUSTER = {
    **{name: value for name, value in pairs.SETTINGS.items() if name != "broker.session.timeout.ms"},
    **SETTINGS,
    "default.replication.factor": "3",
}


def with_owner(cluster: ClusterTarget) -> Iterator[str]:
    with cluster:
        address = cluster.brokers[1].bootstrap
        Owner(address).move_in()
        yield address


def kit_command(address: str, cases: Sequence[str], *more: str) -> list[str]:
    only = [f"--only={name}" for name in cases]
    return [sys.executable, "-m", "klamm", "compat", "run", "--bootstrap", address, *only, *more]


def run_process(command: Sequence[str]) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)


def run_harmless(address: str, command: Sequence[str]) -> str:
    """Run a command, assert that the server's state is unchanged, and return the command's output."""
    before = Owner(address).state()
    assert (before["offset -2 of ledger"], before["offset -1 of ledger"]) == (0, 100)
    done = run_process(command)
    assert done.returncode in (0, 1), done.stderr
    assert "Traceback" not in done.stderr
    assert Owner(address).state() == before
    return done.stdout


def score_card(address: str, tmp_path: Path, cases: Sequence[str], *more: str) -> tuple[dict[str, Any], str]:
    table = run_harmless(address, kit_command(address, cases, "--json", str(tmp_path / "card.json"), *more))
    report: dict[str, Any] = json.loads((tmp_path / "card.json").read_text())
    assert report["broken"] == {}
    return report, table
