"""Tests that the earlier-releases check detects a regression, a stale exception, an empty run and a missing commit."""

from __future__ import annotations

from pathlib import Path

import pytest

from compat.features.earlier_releases import examples, trees
from compat.features.earlier_releases.__main__ import main
from compat.features.earlier_releases.fingerprints import Function, Tree
from compat.features.earlier_releases.plugin import Removed
from compat.features.earlier_releases.selection import covered_by, select
from compat.features.earlier_releases.verdict import (
    INTERNALS,
    SLOW,
    UNCHANGED,
    UNCHANGED_IN_ALL,
    AllowedFailure,
    judge,
    read_exceptions,
)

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
        ({"f::a": PASSED, "f::b": ("skipped", INTERNALS)}, ["f::b[1]"], "f::b[1] uses internals"),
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
    outcomes["f::e"] = ("skipped", INTERNALS)
    assert str(judge("old", outcomes, [AllowedFailure("old", "f::b")])) == (
        "old: 2 ran, 1 passed, 1 excepted, 0 failed; not run: 1 functions that use internals, "
        "1 functions unchanged in a later tree, 1 skipped"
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
        ("def test_a", "import pytest\n@pytest.mark.only_in_all('long')\ndef test_a", True),
        ("def test_a", "pytestmark = [pytest.mark.only_in_all('long')]\ndef test_a", True),
        ("def test_a", "long = pytest.mark.only_in_all('long')\n@long\ndef test_a", True),
        ("OTHER = 3", "pytestmark = pytest.mark.skip", True),
        ("OTHER = 3", "LIMIT.append(1)", False),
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
    before, after = (
        tree.functions("tests/cli/test_it.py")["tests/cli/test_it.py::test_a"].fingerprint for tree in trees_of
    )
    assert (before == after) is is_same


@pytest.mark.parametrize(
    ("old", "new", "is_same"),
    [
        ("1", "pytest.param(1, marks=pytest.mark.slow)", True),
        ("pytest.param(1, 2, marks=[pytest.mark.slow])", "(1, 2)", True),
        ("pytest.param(1, marks=pytest.mark.soak)", "pytest.param(1, marks=pytest.mark.soak('long'))", True),
        ("f([pytest.mark.soak] if at else [])", "f([pytest.mark.soak('long')] if at else [])", True),
        ("1", "pytest.param(1, marks=pytest.mark.soak('long'))", False),
        ("1", "pytest.param(1, marks=pytest.mark.only_in_all('long'))", True),
        ("*[a for a in A]", "*[pytest.param(a, marks=[pytest.mark.only_in_all('x')] if a else []) for a in A]", True),
        ("1", "pytest.param(2, marks=pytest.mark.slow)", False),
    ],
)
def test_a_case_is_unchanged_unless_it_has_left_ci(tmp_path, old, new, is_same):
    source = "@pytest.mark.parametrize('a', [0, {}])\ndef test_a(a): pass"
    before, after = (Tree(tmp_path, {"f": source.format(case)}) for case in (old, new))
    assert (before.functions("f") == after.functions("f")) is is_same
    assert not after.functions("f")["f::test_a"].is_outside_ci


@pytest.mark.parametrize("mark", ["soak", "soak('long')", "not_in_ci('needs Kafka')", "slow", "only_in_all('long')"])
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
    (function,) = tree.functions("f").values()
    assert function.is_outside_ci is mark.startswith(("soak", "not_in_ci"))
    assert function.is_only_in_all is mark.startswith("only_in_all")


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
    before, after = (Tree(tmp_path, {"tests/cli/f": source, "tests/cli/conftest.py": each}) for each in conftests)
    assert (before.functions("tests/cli/f") == after.functions("tests/cli/f")) is is_same


def only_function(root, files):
    """Return the test function of the first file."""
    (function,) = Tree(root, files).functions(next(iter(files))).values()
    return function


def reason_to_skip(root, old, current):
    skipped, _ = select({"f::a": only_function(root, old)}, covered_by([only_function(root, current)]), set(), [])
    return skipped.get("f::a")


@pytest.mark.parametrize(
    "test", ["from {} import helper\ndef test_a(): helper()", "def test_a():\n from {} import helper\n helper()"]
)
def test_a_test_and_its_helper_may_move(tmp_path, test):
    helper = "def helper(): return 1\n"
    rest = "pytestmark = pytest.mark.skip\n@pytest.fixture(autouse=True)\ndef other(): pass\nprint()\n"
    old = {"tests/a/test_old.py": test.format("tests.a.test_b"), "tests/a/test_b.py": helper + rest}
    new = {"tests/a/test_new.py": test.format("tests.a.own"), "tests/a/own.py": helper}
    assert reason_to_skip(tmp_path, old, new) == UNCHANGED
    assert reason_to_skip(tmp_path, old, new | {"tests/a/own.py": helper.replace("1", "2")}) is None


def test_a_helper_may_leave_the_file_of_its_test(tmp_path):
    helper, test = "import os\ndef helper(a, b): c = a; return os.sep, b, c\n", "def test_a(): helper()"
    namesakes = "def a(): pass\ndef b(): pass\ndef c(): pass\n"  # these stay behind
    new = {"tests/f": f"from tests.own import helper\n{test}", "tests/own.py": helper}
    assert reason_to_skip(tmp_path, {"tests/f": namesakes + helper + test}, new) == UNCHANGED


@pytest.mark.parametrize("name", ["conftest", "tiers", "__main__", "sampling"])
def test_the_files_of_the_test_runner_do_not_count(tmp_path, name):
    test = f"from tests.{name} import used\ndef test_a(used): return used, __file__, '{name}.py'"
    functions = []
    for folder in ("old", "new"):
        (tmp_path / folder / "tests").mkdir(parents=True)
        (tmp_path / folder / f"tests/{name}.py").write_text(f"def used(): return {folder}")
        functions.append(only_function(tmp_path / folder, {"tests/f": test}))
    assert functions[0] == functions[1]


STACKED = "@pytest.mark.parametrize('b', B)\n@pytest.mark.parametrize('a', [1, 2])"
SOAK_CASE = "@pytest.mark.parametrize('a', [1, pytest.param(2, marks=pytest.mark.soak('long'))])"


@pytest.mark.parametrize(
    ("old", "current", "reason"),
    [
        ("", "@pytest.mark.only_in_all('long')", UNCHANGED_IN_ALL),
        ("", "@pytest.mark.soak('long')", None),
        (STACKED, "@pytest.mark.parametrize(('a', 'b'), each_value_once([2, 1], B))", UNCHANGED),
        (STACKED, "@pytest.mark.parametrize('a, b', each_value_once([1], B))", None),
        (STACKED, "@pytest.mark.parametrize('b, a', each_value_once([1, 2], B))", None),
        (SOAK_CASE, "@pytest.mark.parametrize('a', [1, 2])", UNCHANGED),
        ("@pytest.mark.parametrize('a', [1, 2])", SOAK_CASE, None),
        ("@pytest.mark.parametrize('a', sampled(A, every=3))", "@pytest.mark.parametrize('a', A)", UNCHANGED),
        ("@pytest.mark.parametrize('a', A)", "@pytest.mark.parametrize('a', sampled(A, every=3))", None),
    ],
)
def test_the_checkout_covers_an_old_test_only_if_ci_runs_all_its_cases(tmp_path, old, current, reason):
    source = "import pytest\nfrom tests.sampling import each_value_once, sampled\n{}\ndef test_a(): pytest.fail()"
    assert reason_to_skip(tmp_path, {"f": source.format(old)}, {"f": source.format(current)}) == reason


@pytest.mark.parametrize(
    ("body", "internals"),
    [
        ("from klamm.testing import Cluster", []),
        ("from klamm.cli.main import main", []),
        ("from klamm.kproto.records import build_batch", []),
        ("from tests.served_node import start", []),
        ("record._replace(key=self._key, setting='klamm.lenient')", []),
        ("from klamm.testing import hook", ["klamm.testing.hook"]),
        ("import klamm.launch.plan", ["klamm.launch.plan"]),
        ("from tests.helper import start", ["klamm.launch.node.Node"]),
        ("monkeypatch.setattr(testing, 'hook', testing.Cluster)", ["klamm.testing.hook"]),
        ("cluster._thread", ["._thread"]),
        ("monkeypatch.setattr('klamm.launch.LIMIT', 1)", ["klamm.launch.LIMIT"]),
        ("run('from klamm.launch import plan; from klamm.testing import Cluster')", ["klamm.launch.plan"]),
        ("from klamm.launch.plan import no_such_name", ["klamm.launch.plan.no_such_name"]),
        ("from klamm.testing import NoSuchName", []),
    ],
)
def test_a_test_of_internals_is_left_out(tmp_path, body, internals):
    helper = "from klamm.launch.node import Node\ndef start(): return Node()"
    source = f"def test_a():\n    {body}\n"
    files = {"f": trees.with_current_imports(source) if "such" in body.lower() else source}
    files |= {"tests/helper.py": helper, "tests/served_node.py": helper}
    function = only_function(tmp_path, files)
    assert sorted(function.internals) == internals
    assert select({"f::a": function}, {}, set(), [])[0] == ({"f::a": INTERNALS} if internals else {})


def test_a_removed_name_fails_a_test_but_not_the_import_of_its_file(monkeypatch):
    monkeypatch.setattr(Removed, "is_collecting", True)
    names = {"Gone": Removed("klamm.Gone")}
    exec("class Fake(Gone): pass\nCASES = [*Gone.ALL, Gone(1)['a']]", names)
    monkeypatch.setattr(Removed, "is_collecting", False)
    with pytest.raises(AttributeError, match="no longer exists"):
        names["CASES"][0].run()


def test_only_a_test_that_must_pass_covers_an_earlier_one():
    functions = {f"f::{name}": Function(name, name) for name in ("same", "changed", "slow", "excepted", "partly")}
    exceptions = [AllowedFailure("old", "f::excepted"), AllowedFailure("old", "f::partly[1]")]
    skipped, covered = select(functions, {"same": UNCHANGED}, {"f::slow"}, exceptions)
    assert skipped == {"f::same": UNCHANGED, "f::slow": SLOW, "f::excepted": SLOW}
    assert covered.keys() == {"same", "changed"}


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
