"""Waiting returns what the condition returned, and a failure names the condition."""

from __future__ import annotations

import asyncio
import subprocess
import sys
from pathlib import Path

import pytest

from compat.harness.waiting import eventually, wait_until, wait_until_ready


def test_wait_until_returns_the_first_true_value() -> None:
    values = iter([0, None, "", "there", "later"])
    assert wait_until(lambda: next(values)) == "there"


@pytest.mark.parametrize(
    ("what", "message"),
    [("", r"wait_until\(lambda: 1 > 2"), ("the broker", "the broker"), (lambda: [1, 2], r"\[1, 2\]")],
)
def test_failure_names_the_condition(what: str, message: str) -> None:
    with pytest.raises(TimeoutError, match=f"not within 0.01 s: .*{message}"):
        wait_until(lambda: 1 > 2, what, timeout_s=0.01)


async def test_eventually_lets_other_tasks_run() -> None:
    seen: list[int] = []

    async def work() -> None:
        for number in range(100):
            await asyncio.sleep(0)
            seen.append(number)

    task = asyncio.ensure_future(work())
    assert (await eventually(lambda: seen[50:]))[0] == 50
    await task
    with pytest.raises(TimeoutError, match="no such number"):
        await eventually(lambda: 100 in seen, "no such number", timeout_s=0.01)


def test_wait_until_ready_fails_when_the_process_ends(tmp_path: Path) -> None:
    process = subprocess.Popen([sys.executable, "-c", "raise SystemExit(3)"])
    with pytest.raises(AssertionError, match="ended with status 3"):
        wait_until_ready(process, tmp_path / "ready.json")
