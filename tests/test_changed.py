"""Tests which files `make changed` takes as changed, and which checks it chooses for them."""

import subprocess
from pathlib import Path

import pytest

from tests import changed
from tests.tiers import files_in

ROOT = Path(__file__).parents[1]


@pytest.fixture(autouse=True)
def in_the_checkout(monkeypatch):
    monkeypatch.chdir(ROOT)


@pytest.mark.parametrize("package", sorted(path.parent.name for path in ROOT.glob("klamm/*/__init__.py")))
def test_each_package_has_tests(package):
    files = changed.tests_of(f"klamm/{package}/__init__.py")
    assert files
    assert all(Path(file).exists() for file in files)


@pytest.mark.parametrize(
    ("file", "place"),
    [
        ("klamm/log/cleaner/txns.py", "tests/log"),
        ("tests/log/test_recovery.py", "tests/log/test_recovery.py"),
        ("tests/log/cleaner/generated_logs.py", "tests/log/cleaner"),
        ("tests/log/cleaner/test_that_was_deleted.py", "tests/log/cleaner"),
        ("compat/chaos/load.py", "compat/chaos"),
        ("tools/release/pinned/development.txt", "tools/release"),
    ],
)
def test_a_file_is_checked_by_the_tests_of_its_place(file, place):
    assert changed.tests_of(file) == files_in(place) != []


@pytest.mark.parametrize("file", ["Makefile", "klamm/tuples.py", "tests/tiers.py", ".ci/run"])
def test_a_file_outside_the_packages_is_checked_by_the_tests_at_the_top(file):
    files = changed.tests_of(file)
    assert {"tests/test_makefile.py", "tests/test_tuples.py"} <= set(files)
    assert {Path(each).parent.name for each in files} == {"tests"}


def test_the_plan_has_the_quick_and_static_tests_and_the_checks_of_other_languages():
    exempt = Path(".ci/linters/exempt").read_text("utf-8").splitlines()
    old = next(file for file in exempt if file.startswith("compat/") and file.endswith(".java"))
    plan = changed.plan_for(["README.md", "clients/go/controls.go", "clients/go/deleted.go", old])
    assert plan.files_to_lint == ["clients/go/controls.go"]
    assert plan.package_checks == ["clients/go/check"]
    assert {"tests/test_readme.py", "tests/test_docs.py"} <= set(plan.test_files)
    assert "tests/sim/test_mixed_sim.py" not in plan.test_files


def test_a_readme_selects_no_tests():
    assert changed.tests_of("compat/chaos/README.md") == []


def test_tests_that_will_not_run_are_named(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    sources = {
        "klamm/log/test_inside.py": "",
        "tests/build/test_hidden.py": "",
        "tests/test_long.py": "@pytest.mark.only_in_all('why')",
        "tests/test_plain.py": "",
    }
    for name, source in sources.items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_text(source)
    files = [*sources, "tests/test_deleted.py"]
    assert changed.stray_tests(files) == ["klamm/log/test_inside.py", "tests/build/test_hidden.py"]
    assert changed.files_with_longer_tests(files) == ["tests/test_long.py"]


def test_the_first_failure_ends_the_run(monkeypatch):
    started = []
    monkeypatch.setattr(changed, "_passes", lambda *command: started.append(command[0]) or True)
    monkeypatch.setattr(changed, "run_files", lambda files, options: started.append(files[0]) or changed.FAILED)
    plan = changed.Plan(["a.go"], ["compat/test_a.py", "tests/test_a.py"], ["clients/go/check"])
    assert not changed.passes(plan)
    assert started == ["make", ".ci/lint", "tests/test_a.py"]


def test_a_change_is_what_the_branch_has_and_main_lacks(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    def git(command):
        identity = ["-c", "user.name=a", "-c", "user.email=a@example.com", "-c", "commit.gpgsign=false"]
        subprocess.run(["git", *identity, *command.split()], check=True, capture_output=True)

    def commit(*names):
        for name in names:
            Path(name).write_text(name)
        git("add .")
        git("commit -m change")

    git("init -b main")
    commit("unchanged", "edited", "moved")
    git("branch feature")
    commit("later on main")
    git("switch feature")
    git("mv moved elsewhere")
    commit("committed")
    Path("edited").write_text("more")
    Path("new ü").write_text("")
    files = changed.changed_files(changed.base_commit(None))
    assert files == ["committed", "edited", "elsewhere", "moved", "new ü"]
    assert changed.changed_files(changed.base_commit("HEAD")) == ["edited", "new ü"]
    with pytest.raises(pytest.UsageError, match="misspelt"):
        changed.base_commit("misspelt")
