"""Replays recorded client sessions against the broker under test. Every response must equal that of real Kafka."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from compat.harness.kafka_jars import ROOT
from compat.harness.targets import Target

SESSIONS = sorted((Path(__file__).parent / "sessions").glob("*.trace"))


@pytest.mark.parametrize("session", SESSIONS, ids=lambda path: path.stem)
def test_session(session: Path, fresh_target: Target) -> None:
    command = [sys.executable, "-m", "klamm", "proxy", "replay", str(session), "--to", fresh_target.bootstrap]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=120, check=False)
    print(done.stdout)
    assert done.returncode == 0, done.stdout + done.stderr
    assert " 0 different" in done.stdout
