"""The restart benchmark runs every history, and publishes its tables."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from compat.bench import restarts


def test_a_tiny_run_replaces_the_results(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    page = Path(shutil.copy(restarts.PAGE, tmp_path))
    monkeypatch.setattr(restarts, "PAGE", page)
    restarts.main(["--scale", "0.001", "--sides", "klamm", "--idle", "0", "--rounds", "1", "--publish"])
    text = page.read_text(encoding="utf-8")
    assert text.count("| none |") == 1
    assert text.count("| 30 transactions |") == 2
