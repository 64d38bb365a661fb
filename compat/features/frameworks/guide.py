"""Runs the tests of the framework guide, each in its framework's own environment.

Each ```python block of the page is a file, and its first line is a comment with the file's name. The tests run in
their own network namespace, so a framework can reach no other host.
"""

from __future__ import annotations

import re
import shlex
from pathlib import Path

from compat.features.frameworks.environment import environment
from compat.features.programs.pages import blocks_in, run_commands
from compat.harness.kafka_jars import ROOT

PAGE = "docs/guides/python-frameworks.md"
APPLICATIONS = {"fastapi": "shop.py", "faststream": "billing.py", "quix-streams": "totals.py"}


def files(text: str) -> list[str]:
    return re.split(r"\n(?=# \w+\.py\n)", blocks_in(text, "python"))


def source_of(framework: str, text: str) -> str:
    """Return a framework's application and its tests, each after the comment with its file name."""
    return "".join(file for file in files(text) if file.partition("\n")[0].endswith(APPLICATIONS[framework]))


def run_tests(framework: str, source: str, folder: Path, *options: str) -> None:
    """Write the files in `source` to `folder`, and run pytest there. Raises CalledProcessError if a test fails."""
    before, *parts = re.split(r"^# (\w+\.py)\n", source, flags=re.MULTILINE)
    assert before == "", "the first block does not name its file"
    for name, content in zip(parts[::2], parts[1::2], strict=True):
        (folder / name).write_text(content, "utf-8")
    variables = f'PATH={shlex.quote(str(environment(framework) / "bin"))}:"$PATH" PYTHONPATH={shlex.quote(str(ROOT))}'
    run_commands(f"{variables} python -m pytest -p klamm.testing.plugin {shlex.join(options)}", folder)
