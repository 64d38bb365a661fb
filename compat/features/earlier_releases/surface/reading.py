"""Derives the public surface from a tree: the checkout, or an extracted release."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Final

from compat.features.earlier_releases import trees
from compat.features.earlier_releases.surface import entries, go, java, node, sources
from compat.features.earlier_releases.surface.entries import Surface
from compat.harness.kafka_jars import ROOT
from klamm.tuples import NamedTuple

RECORDED: Final = Path(__file__).with_name("recorded.txt")
_SOURCES: Final = (
    "klamm", "clients", "compat", "tools", "tests", "container", "docs", ".ci", "hatch_build.py", "README.md",
    "CONTRIBUTING.md", "RELEASING.md", "ARCHITECTURE.md",
)  # fmt: skip
"""The files and folders from which the surface is derived."""
_PROBES: Final = (
    "routes", "commands", "python_names", "settings", "controls", "pytest_plugin", "module_commands",
    "explore_variables",
)  # fmt: skip
_TIMEOUT_S: Final = 300


class Reading(NamedTuple):
    """`failures` has the error output of each probe that could not read its part."""

    surface: Surface
    failures: dict[str, str]


def read_tree(root: Path, recorded: Surface) -> Reading:
    """Derive a tree's surface. The names in `recorded` are looked for even if the tree's manual lacks them."""
    inputs = {"python_names": sources.python_names(root, recorded), "module_commands": sources.modules(root, recorded)}
    with ThreadPoolExecutor(2) as pool:
        runs = {probe: pool.submit(_run_probe, probe, root, json.dumps(inputs.get(probe))) for probe in _PROBES}
        surface = {**sources.variables(root, recorded), **sources.loggers(root), **dict(_packages(root))}
    failures = {}
    for probe, run in runs.items():
        if (done := run.result()).returncode == 0:
            surface |= {subject: set(items) for subject, items in json.loads(done.stdout).items()}
        else:
            failures[probe] = done.stderr[-4000:]
    return Reading(surface, failures)


def read_release(commit: str) -> Reading:
    """Return a release's own list, or derive its surface if it has none. Raises MissingCommit."""
    with tempfile.TemporaryDirectory(prefix="klamm-surface-") as folder:
        root = Path(folder, "tree")
        trees.unpack(commit, _SOURCES, root)
        if (own := root / RECORDED.relative_to(ROOT)).is_file():
            return Reading(entries.parse(own.read_text("utf-8")), {})
        return read_tree(root, {})


def _run_probe(probe: str, root: Path, stdin: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-P", str(Path(__file__).with_name("probes") / f"{probe}.py")]
    ignored = ("KLAMM_", "PYTEST_", "PYTHONDONTWRITEBYTECODE")
    environment = {name: value for name, value in os.environ.items() if not name.startswith(ignored)}
    environment["PYTHONPATH"] = str(root)
    with tempfile.TemporaryDirectory() as empty:  # an option's type may look for a file
        return subprocess.run(
            command, cwd=empty, env=environment, input=stdin, capture_output=True, text=True, timeout=_TIMEOUT_S
        )


def _packages(root: Path) -> Iterator[tuple[str, set[str]]]:
    for path in root.glob("clients/jvm/*/src/main/java/**/*.java"):
        yield from java.entries(path.read_text("utf-8"))
    for path in root.glob("clients/go/*.go"):
        if not path.name.endswith("_test.go"):
            yield from go.entries(path.read_text("utf-8"))
    for path in root.glob("clients/node/*.d.ts"):
        yield from node.entries(path.read_text("utf-8"))
    for path in root.glob("clients/node/package.json"):
        yield "node package exports", set(json.loads(path.read_text("utf-8")).get("exports", ()))
