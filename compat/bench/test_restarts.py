"""The restart benchmark runs every history, and publishes its tables."""

from __future__ import annotations

import json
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


def test_the_page_leaves_out_an_earlier_version(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    run = json.loads(separate_runs.RESTARTS.read_text(encoding="utf-8"))
    run |= {"before_version": "0.0.7", "seconds": {"none": {"klamm restart": 1, "before restart": 77}}}
    monkeypatch.setattr(separate_runs, "RESTARTS", tmp_path / "restarts.json")
    separate_runs.RESTARTS.write_text(json.dumps(run), encoding="utf-8")
    assert "| none | 1.00 s | 77.00 s |" in separate_runs.restart_tables(run)
    assert "| none | 1.00 s |\n" in "".join(separate_runs.sections())
