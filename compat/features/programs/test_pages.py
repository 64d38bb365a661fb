"""Runs the examples of the README and the manual unchanged: each page's ```sh blocks in order, and its Python blocks.

Each page has its own network and PID namespaces, so its commands can use the default ports and leave no processes
behind. `klamm start` and `klamm proxy --listen` keep running in the background, as in another terminal, until the next
such command replaces them.
"""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from compat.features.programs.pages import blocks, pages_of, run_commands, run_python
from compat.harness.kafka_jars import ROOT

PAGES = pages_of(ROOT)


@pytest.mark.needs("unshare", "ip", "curl", "jq")
@pytest.mark.parametrize("page", [page for page in PAGES if blocks(page, "sh")], ids=lambda page: page.name)
def test_commands(page: Path, tmp_path: Path) -> None:
    run_commands(blocks(page, "sh"), tmp_path)


@pytest.mark.needs("unshare", "ip")
@pytest.mark.parametrize("page", [page for page in PAGES if blocks(page, "python")], ids=lambda page: page.name)
def test_python(page: Path, tmp_path: Path) -> None:
    run_python(blocks(page, "python"), tmp_path)


@pytest.mark.needs("unshare", "ip")
@pytest.mark.parametrize("script", ["klamm start --memory --brokers 0", "klamm topics list --timeout 0.1 | cat"])
def test_a_failing_command_is_noticed(script: str, tmp_path: Path) -> None:
    with pytest.raises(subprocess.CalledProcessError):
        run_commands(f"{script}\ntrue", tmp_path)
