"""Each example of docs/programs.md starts a broker, prints its address, and leaves no process behind."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from compat.harness.kafka_jars import ROOT
from compat.harness.targets import answers_api_versions

LANGUAGES = {
    "python": ("example.py", [sys.executable]),
    "js": ("example.mjs", ["node"]),
    "go": ("example.go", ["go", "run"]),
    "java": ("Example.java", ["java"]),
}


@pytest.mark.needs("node", "go", "java")
@pytest.mark.parametrize("language", LANGUAGES)
def test_example(language: str, tmp_path: Path) -> None:
    page = (ROOT / "docs/programs.md").read_text(encoding="utf-8")
    (source,) = re.findall(rf"```{language}\n(.*?)```", page, re.DOTALL)
    name, command = LANGUAGES[language]
    (tmp_path / name).write_text(source, encoding="utf-8")
    klamm = tmp_path / "klamm"
    klamm.write_text(f'#!/bin/sh\necho $$ >{tmp_path}/pid\nPYTHONPATH={ROOT} exec {sys.executable} -m klamm "$@"\n')
    klamm.chmod(0o755)
    environment = {**os.environ, "PATH": f"{tmp_path}:{os.environ['PATH']}"}
    printed = subprocess.check_output([*command, name], cwd=tmp_path, env=environment, text=True, timeout=120)
    assert re.fullmatch(r"127\.0\.0\.1:\d+\n", printed)
    assert not answers_api_versions(int(printed.rpartition(":")[2]))
    with pytest.raises(ProcessLookupError):
        os.kill(int((tmp_path / "pid").read_text()), 0)
