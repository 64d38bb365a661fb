"""Tests that the check of the releases' Go, Node and Java tests runs the right files, and sees their failures."""

from __future__ import annotations

from pathlib import Path

import pytest

from compat.features.earlier_releases.packages import PACKAGES, combine, files_to_run

GO, NODE, _ = PACKAGES


def test_only_changed_files_run_unless_a_helper_has_changed() -> None:
    same, changed, helper = (f"clients/node/test/{name}" for name in ("a.test.mjs", "b.test.mjs", "runners/c.test.mjs"))
    assert files_to_run(NODE, {same: False, changed: True, helper: False}) == [changed]
    assert files_to_run(NODE, {same: False, changed: False, helper: True}) == [same, changed]


@pytest.mark.needs("go")
def test_a_renamed_method_fails_the_released_tests(tmp_path: Path) -> None:
    combine("d0963003", GO, tmp_path)
    assert not (tmp_path / "clients/go/checks_test.go").exists()  # the release does not have it
    controls = tmp_path / "clients/go/controls.go"
    controls.write_text(controls.read_text("utf-8").replace(") Compact(", ") Renamed("), "utf-8")
    outcome, details = dict(GO.run(tmp_path, ["clients/go/klamm_test.go"]))["clients/go/klamm_test.go::TestControls"]
    assert outcome == "failed" and "c.Compact undefined" in details
