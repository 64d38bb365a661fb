"""`make changed` checks a change: the static checks, the quick tests, and the slower tests of the changed packages.

The change is everything that differs from the commit at which this branch left main, including new and uncommitted
files. The run stops at its first failure.
"""

import argparse
import os
import re
import shlex
import subprocess
import sys
from pathlib import Path, PurePosixPath
from typing import NamedTuple

import pytest

from tests import times
from tests.parallel import FAILED, run_files
from tests.tiers import files_in, is_quick

ROOT = Path(__file__).resolve().parents[1]
TEST_FOLDERS = ("tests", "compat", "tools")
STATIC_TESTS = ("tests/test_docs.py", "tests/test_imports_by_name.py", "tests/test_tidy.py")
"""These read the whole source, so any change can break them."""
PACKAGE_TESTS = {
    "native": [
        "tests/kproto",
        "tests/server/network/test_produce_shortcut.py",
        "tests/server/test_request_costs.py",
        "tests/sim/test_shortcut_sim.py",
        "tests/sim/test_twins_sim.py",
    ],
    "presets": ["tests/launch", "tests/cli/test_secure_start.py", "tests/control/test_certificates.py"],
}
"""The tests of the packages that have no folder of their own name in tests/."""
_LEAVES_TESTS_OUT = r"mark\.(soak|not_in_ci|only_in_all)\b|\beach_value_once\("


class Plan(NamedTuple):
    files_to_lint: list[str]
    test_files: list[str]
    package_checks: list[str]


def _git(*arguments):
    return subprocess.run(["git", *arguments], capture_output=True, encoding="utf-8", check=True).stdout


def base_commit(base):
    """Return the commit at which HEAD left `base`, which is origin/main or main if it is not given."""
    names = [base] if base else ["origin/main", "main"]
    for name in names:
        try:
            return _git("merge-base", "HEAD", name).strip()
        except subprocess.CalledProcessError:
            continue
    raise pytest.UsageError(f"git finds no commit that HEAD shares with {' or '.join(names)}: name one with BASE=")


def changed_files(commit):
    """Return the changed, new and deleted files. A moved file counts in both places."""
    tracked = _git("diff", "--name-only", "--no-renames", "-z", commit)
    untracked = _git("ls-files", "--others", "--exclude-standard", "-z")
    return sorted(set((tracked + untracked).split("\0")) - {""})


def tests_of(changed):
    """Return the test files of a changed file: itself if it is one, or else those of its package or nearest folder."""
    path = PurePosixPath(changed)
    top = path.parts[0]
    if top in ("clients", "docs") or path.suffix == ".md":
        return []
    if top == "klamm" and len(path.parts) > 2:
        package = path.parts[1]
        return files_in(*PACKAGE_TESTS.get(package, [f"tests/{package}"]))
    if top in TEST_FOLDERS:
        below_the_top = [path, *path.parents[:-2]]
        for place in below_the_top:
            if files := [file for file in files_in(place) if Path(file).exists()]:
                return files
    # The other files belong to no package, like the Makefile and tests/clock.py. They get the tests at the top.
    return files_in(*Path("tests").glob("*.py"))


def stray_tests(changed):
    """Return the test files that no run would find, such as one that was saved through the link log/."""
    named_like_tests = [file for file in changed if PurePosixPath(file).match("test_*.py") and Path(file).exists()]
    return sorted(set(named_like_tests) - set(files_in(*TEST_FOLDERS)))


def files_with_longer_tests(changed):
    """Return the changed test files that use a mark with which `.ci/run` leaves a test out."""
    files = [file for file in files_in(*changed) if Path(file).exists()]
    return [file for file in files if re.search(_LEAVES_TESTS_OUT, Path(file).read_text("utf-8"))]


def plan_for(changed):
    costs = times.by_file(times.read(times.RECORDED))
    quick = [file for file in files_in("tests") if is_quick(file, costs)]
    slower = [file for each in changed for file in tests_of(each)]
    exempt = Path(".ci/linters/exempt").read_text("utf-8").splitlines()
    other_languages = [file for file in changed if not file.endswith((".py", ".md")) and file not in exempt]
    checks = [path for path in Path("clients").glob("*/check") if any(path.parent in Path(f).parents for f in changed)]
    return Plan(
        files_to_lint=[file for file in other_languages if Path(file).is_file()],
        test_files=sorted({*quick, *STATIC_TESTS, *slower}),
        package_checks=sorted(path.as_posix() for path in checks),
    )


def _passes(*command):
    print(f"\n=== {' '.join(command)}", flush=True)
    return subprocess.run(command, check=False).returncode == 0


def passes(plan):
    """Run the plan, the cheapest checks first, until one fails."""
    if not _passes("make", "-s", "-j", "2", "lint", "contracts", "types", "docs"):
        return False
    if plan.files_to_lint and not _passes(".ci/lint", *plan.files_to_lint):
        return False
    for folder in TEST_FOLDERS:
        files = [file for file in plan.test_files if file.startswith(f"{folder}/")]
        if files:
            print(f"\n=== {folder}/", flush=True)
            options = ["--landing", "-x", *(["--many-descriptors"] if folder == "tests" else [])]
            if run_files(files, options) == FAILED:  # a folder may only have tests for longer runs
                return False
    return all(_passes(check, "--no-lint") for check in plan.package_checks)


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.changed", description=__doc__)
    parser.add_argument("--base", help="the branch or commit to compare with (default: origin/main, or else main)")
    base = parser.parse_args().base
    os.chdir(ROOT)
    commit = base_commit(base)
    changed = changed_files(commit)
    if not changed:
        raise pytest.UsageError(f"no file differs from {commit[:8]}. For the last commit: make changed BASE=HEAD~1")
    print(f"changed since {commit[:8]}:", *changed, sep="\n  ", flush=True)
    if stray := stray_tests(changed):
        raise pytest.UsageError(f"no run would find {stray[0]}; CONTRIBUTING.md says where a test belongs")
    plan = plan_for(changed)
    if not passes(plan):
        return 1
    left_out = len(set(files_in(*TEST_FOLDERS)) - set(plan.test_files))
    print(f"\nOK: these checks have passed. They left out {left_out} test files, so run `.ci/run` before you merge.")
    if marked := files_with_longer_tests(changed):
        print(f"These changed files also have tests for longer runs. To run those: pytest --soak {shlex.join(marked)}")
    return 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except pytest.UsageError as error:
        sys.exit(f"error: {error}")
    except KeyboardInterrupt:
        sys.exit("the checks were interrupted")
