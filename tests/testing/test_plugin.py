"""The pytest plugin costs little, and clusters work with any event loop."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from klamm.testing import Cluster

TESTS = """
import sys

def loaders():
    return {name: type(module.__loader__).__name__ for name, module in sys.modules.items() if name.startswith("klamm")}

def test_without_a_cluster():
    assert sorted(loaders()) == ["klamm", "klamm.testing", "klamm.testing.plugin"]

def test_with_a_cluster(klamm_cluster):
    assert loaders()["klamm.server.node"] == "SourceFileLoader"
"""
# As for an installed wheel, whose files pytest finds in the distribution.
CONFTEST = "import pytest; pytest.register_assert_rewrite('klamm.server')"


def test_the_server_is_loaded_late_and_from_its_bytecode(tmp_path: Path) -> None:
    (tmp_path / "test_it.py").write_text(TESTS)
    (tmp_path / "conftest.py").write_text(CONFTEST)
    command = [sys.executable, "-m", "pytest", "-q", "--disable-plugin-autoload", "-p", "klamm.testing.plugin"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=120, check=False)
    assert "2 passed" in done.stdout, done.stdout + done.stderr


def test_async_with_needs_no_loop_of_asyncio() -> None:
    async def topics() -> list[str]:
        async with Cluster() as cluster:
            cluster.create_topic("orders")
            return cluster.topics()

    with pytest.raises(StopIteration) as ended:
        topics().send(None)
    assert ended.value.value == ["orders"]
