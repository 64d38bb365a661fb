"""The restart benchmark runs every history, and publishes its tables."""

from __future__ import annotations

from pathlib import Path

import pytest

from compat.bench import page, restarts, separate_runs
from klamm import __version__


@pytest.mark.only_in_all("it tests a benchmark; test_recorded_history restarts klamm after the same histories")
def test_a_tiny_run_replaces_the_results(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(separate_runs, "RESTARTS", tmp_path / "restarts.json")
    restarts.main(["--scale", "0.001", "--sides", "klamm", "--idle", "0", "--rounds", "1", "--publish"])
    text = page.files(page.stored())[page.DOCS / "benchmarks.md"]
    assert f"klamm {__version__} was measured" in text
    assert text.count("| none |") == 1
    assert text.count("| 30 transactions |") == 2
