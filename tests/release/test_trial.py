"""What the last step reports: failing tests, and differences from both releases."""

from __future__ import annotations

from pathlib import Path

from compat.kit.differential.comparing import Difference
from compat.recording.release import trial


def difference(note: str, path: str, theirs: object) -> Difference:
    return Difference("fetch.plain", 0, "Fetch", 4, note, path, 1, theirs)


def test_only_differences_from_both_releases_count() -> None:
    new = [difference("one", ".errorCode", 2), difference("two", ".errorCode", 2), difference("two", ".topics", [])]
    old = [difference("one", ".errorCode", 3), difference("two", ".topics[0]", None)]
    assert list(trial.shared(new, old)) == new[:1]
    assert list(trial.shared(new, [])) == []


def test_failing_tests_are_named(tmp_path: Path) -> None:
    suite = tmp_path / "test_some.py"
    suite.write_text("def test_good():\n    pass\ndef test_bad():\n    assert 1 == 2, 'not equal'\n")
    (failed,) = trial.failed_tests([str(suite)])
    assert "::test_bad" in failed and "not equal" in failed
    suite.write_text("def test_good():\n    pass\n")
    assert trial.failed_tests([str(suite)]) == []
    (missing,) = trial.failed_tests([str(tmp_path / "none.py")])
    assert "none.py" in missing
