"""A fake Kafka installation that needs no JVM: its `java` runs klamm with the files that were written for Kafka."""

import shlex
import sys
from pathlib import Path

import pytest

JAVA = """\
import os, sys
arguments = sys.argv[1:]
if arguments == ["-version"]:
    sys.exit(print('openjdk version "{java}"', file=sys.stderr))
main_class, *rest = arguments[arguments.index("-cp") + 2 :]
if main_class == "kafka.Kafka":
    rest = ["start", "--config", *rest]
    print("[2100-01-01 00:00:00,000] WARN the disk is slow (kafka.log)\\njava.io.IOException: slow", flush=True)
os.execv(sys.executable, [sys.executable, "-m", "klamm", *rest, "--profile", "kafka"])
"""


@pytest.fixture
def install(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """Returns the directory of Kafka, and sets JAVA_HOME. There is no container engine."""
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path / 'none.sock'}")
    monkeypatch.setenv("KLAMM_CACHE", str(tmp_path / "cache"))

    def make(release: str = "3.9.1", java: str = "17.0.2") -> Path:
        home, program = tmp_path / f"kafka {release}", tmp_path / f"java-{java}/bin/java"
        (home / "libs").mkdir(parents=True)
        (home / f"libs/kafka_2.13-{release}.jar").touch()
        program.parent.mkdir(parents=True, exist_ok=True)
        command = shlex.join([sys.executable, "-c", JAVA.format(java=java)])
        program.write_text(f'#!/bin/sh\nexec {command} "$@"\n')  # a path after #! cannot have a space
        program.chmod(0o755)
        monkeypatch.setenv("JAVA_HOME", str(program.parents[1]))
        return home

    return make
