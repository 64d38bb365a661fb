"""The benchmark of everyday work runs its rows, and publishes its table."""

from __future__ import annotations

from pathlib import Path

import pytest

from compat.bench import page, separate_runs
from compat.bench.everyday.__main__ import main


@pytest.mark.only_in_all("it tests a benchmark")
def test_a_tiny_run_replaces_the_results(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(separate_runs, "EVERYDAY", tmp_path / "everyday.json")
    main(["cluster.*", "serializers.*-avro", "loop-fault", "--scale", "0.002", "--rounds", "1", "--publish"])
    text = page.files(page.stored())[page.DOCS / "benchmarks.md"]
    assert "| `cluster.records-avro` | 20 |" in text
    assert text.count("| `serializers.") == 4
