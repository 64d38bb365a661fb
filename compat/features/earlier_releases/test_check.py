"""Tests that the earlier-releases check detects a regression, a stale exception, an empty run and a missing commit."""

from __future__ import annotations

from pathlib import Path

import pytest

from compat.features.earlier_releases import examples, trees
from compat.features.earlier_releases.__main__ import main
from compat.features.earlier_releases.fingerprints import Tree
from compat.features.earlier_releases.selection import select
from compat.features.earlier_releases.verdict import SLOW, UNCHANGED, AllowedFailure, judge, read_exceptions

PASSED, FAILED = ("passed", ""), ("failed", "assert 1 == 2")


@pytest.mark.parametrize(
    ("outcomes", "excepted", "problem"),
    [
        ({"f::a": PASSED, "f::b[1]": FAILED}, ["f::b"], None),
        ({"f::a": PASSED, "f::b": FAILED}, [], "f::b fails:\nassert 1 == 2"),
        ({"f::a": PASSED, "f::b": FAILED, "f::b2": FAILED}, ["f::b"], "f::b2 fails"),
        ({"f::a": PASSED, "f::b": FAILED}, ["f"], "f::a passes: remove its stale exception"),
        ({"f::a": PASSED}, ["f::gone"], "has no test f::gone"),
        ({"f::a": ("skipped", UNCHANGED)}, [], "no test ran"),
        ({}, [], "no test ran"),
    ],
)
def test_verdict(outcomes: dict[str, tuple[str, str]], excepted: list[str], problem: str | None) -> None:
    exceptions = [AllowedFailure("other", "f"), *(AllowedFailure("old", test) for test in excepted)]
    problems = judge("old", outcomes, exceptions).problems
    assert [problem in each for each in problems] == [True] if problem else not problems


def test_a_missing_package_is_a_problem() -> None:
    outcomes = {"f::a": PASSED, "f::b": ("skipped", "could not import 'docker'")}
    assert judge("old", outcomes, []).problems == ["old f::b lacks a package: could not import 'docker'"]


def test_the_counts() -> None:
    outcomes = {"f::a": PASSED, "f::b": FAILED, "f::c": ("skipped", UNCHANGED), "f::d": ("skipped", "needs Node")}
    assert str(judge("old", outcomes, [AllowedFailure("old", "f::b")])) == (
        "old: 2 ran, 1 passed, 1 excepted, 0 failed; not run: 1 functions unchanged in a later tree, 1 skipped"
    )


@pytest.mark.parametrize("more", ['kind = "internals"', 'kind = "inconvenient"\nreason = "It fails."'])
def test_an_exception_needs_a_reason_of_a_known_kind(more: str) -> None:
    with pytest.raises(ValueError, match="needs a reason, and a kind"):
        read_exceptions(f'[[exception]]\ntests = ["f"]\nreleases = ["old"]\n{more}', ["old"])


@pytest.mark.needs("git", "tar", "unshare", "ip", "curl", "jq")
def test_a_missing_commit(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["0" * 40]) == 2
    assert "git fetch --unshallow" in capsys.readouterr().err


FILES = {
    "tests/cli/test_it.py": 'from tests.helper import LIMIT\ndef test_a(cluster):\n    """Text."""\n    assert LIMIT\n',
    "tests/cli/conftest.py": "def cluster(): return 1\n",
    "tests/helper.py": "LIMIT = 2\nOTHER = 3\n",
}


@pytest.mark.parametrize(
    ("old", "new", "is_same"),
    [
        ("assert LIMIT", "assert LIMIT\ndef test_b(): pass", True),
        ("Text.", "Another text.", True),
        ("OTHER = 3", "OTHER = 4", True),
        ("def test_a", "import pytest\npytestmark = pytest.mark.slow\ndef test_a", True),
        ("def test_a", "pytestmark = [pytest.mark.slow, pytest.mark.posix('signals')]\ndef test_a", True),
        ("def test_a", "import pytest\n@pytest.mark.slow\ndef test_a", True),
        ("def test_a", "pytestmark = [pytest.mark.slow, pytest.mark.skip]\ndef test_a", False),
        ("def test_a", "@pytest.mark.xfail\ndef test_a", False),
        ("assert LIMIT", "assert not LIMIT", False),
        ("LIMIT = 2", "LIMIT = 4", False),
        ("return 1", "return 4", False),
        ("def test_a", "pytestmark = 1\ndef test_a", False),
    ],
)
def test_a_test_is_unchanged_only_with_all_that_it_uses(tmp_path: Path, old: str, new: str, is_same: bool) -> None:
    trees_of = [Tree(tmp_path, files) for files in (FILES, {k: text.replace(old, new) for k, text in FILES.items()})]
    before, after = (tree.fingerprints("tests/cli/test_it.py")["tests/cli/test_it.py::test_a"] for tree in trees_of)
    assert (before == after) is is_same


@pytest.mark.parametrize(
    ("old", "new", "is_same"),
    [
        ("1", "pytest.param(1, marks=pytest.mark.slow)", True),
        ("pytest.param(1, 2, marks=[pytest.mark.slow])", "(1, 2)", True),
        ("pytest.param(1, marks=pytest.mark.soak)", "pytest.param(1, marks=pytest.mark.soak('long'))", True),
        ("f([pytest.mark.soak] if at else [])", "f([pytest.mark.soak('long')] if at else [])", True),
        ("1", "pytest.param(1, marks=pytest.mark.soak('long'))", False),
        ("1", "pytest.param(2, marks=pytest.mark.slow)", False),
    ],
)
def test_a_case_is_unchanged_unless_it_has_left_ci(tmp_path, old, new, is_same):
    source = "@pytest.mark.parametrize('a', [0, {}])\ndef test_a(a): pass"
    before, after = (Tree(tmp_path, {"f": source.format(case)}) for case in (old, new))
    assert (before.fingerprints("f") == after.fingerprints("f")) is is_same
    assert after.outside_ci("f") == []


@pytest.mark.parametrize("mark", ["soak", "soak('long')", "not_in_ci('needs Kafka')", "slow"])
@pytest.mark.parametrize(
    "source",
    [
        "@{}\ndef test_a(): pass",
        "@{}\nclass TestA:\n    def test_a(self): pass",
        "pytestmark = {}\ndef test_a(): pass",
        "pytestmark = [pytest.mark.slow, {}]\ndef test_a(): pass",
    ],
)
def test_the_tests_outside_ci_are_found(tmp_path, source, mark):
    tree = Tree(tmp_path, {"f": source.format(f"pytest.mark.{mark}")})
    (node_id,) = tree.fingerprints("f")
    assert tree.outside_ci("f") == ([] if mark == "slow" else [node_id])


@pytest.mark.parametrize(
    ("source", "is_same"),
    [
        ("def test_a(): cluster = 1", True),
        ("@pytest.fixture\ndef cluster(): pass\ndef test_a(cluster): pass", True),
        ("@pytest.fixture\ndef cluster(cluster): pass\ndef test_a(cluster): pass", False),
        ("def cluster(): pass\ndef test_a(cluster): pass", False),
        ("@pytest.mark.usefixtures('cluster')\ndef test_a(): pass", False),
        ("def test_a(request): request.getfixturevalue('cluster')", False),
    ],
)
def test_a_shared_fixture_counts_only_if_the_test_gets_it(tmp_path, source, is_same):
    conftests = ("def cluster(): return 1", "def cluster(): return 2")
    before, after = (Tree(tmp_path, {"tests/f": source, "tests/conftest.py": each}) for each in conftests)
    assert (before.fingerprints("tests/f") == after.fingerprints("tests/f")) is is_same


def test_only_a_test_that_must_pass_covers_an_earlier_one():
    fingerprints = {f"f::{name}": name for name in ("same", "changed", "slow", "excepted", "partly")}
    exceptions = [AllowedFailure("old", "f::excepted"), AllowedFailure("old", "f::partly[1]")]
    skipped, covered = select(fingerprints, {"same"}, {"f::slow"}, exceptions)
    assert skipped == {"f::same": UNCHANGED, "f::slow": SLOW, "f::excepted": SLOW}
    assert covered == {"same", "changed"}


def test_only_internal_imports_are_adapted() -> None:
    public = "from klamm.testing import WireClient\n"
    assert trees.with_current_imports(public) == public
    names: dict[str, object] = {}
    exec(trees.with_current_imports("from klamm.seams import (\n    SystemClock,\n    NoSuchName,\n)\n"), names)
    assert getattr(names["SystemClock"], "__module__", "").startswith("klamm.runtime")
    with pytest.raises(AttributeError, match=r"klamm\.seams\.NoSuchName no longer exists"):
        exec("NoSuchName()", names)


def test_a_current_page_covers_only_the_examples_that_ci_runs(tmp_path: Path) -> None:
    (tmp_path / "docs").mkdir()
    (tmp_path / "README.md").write_text("Indented:\n\n    klamm topics list\n\nAnd:\n\n    from a import b\n", "utf-8")
    (tmp_path / "docs/page.md").write_text("```sh\nklamm topics list\n```\n", "utf-8")
    assert len(examples.test_modules(tmp_path)) == 2
    assert list(examples.test_modules(tmp_path, is_current=True)) == ["examples/test_docs_page.py"]
