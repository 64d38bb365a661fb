"""Run the user-facing tests and the documented examples of each release on the current code.

    python -m compat.earlier_releases --newest    # for `.ci/run`
    python -m compat.earlier_releases             # for `.ci/run all`
    python -m compat.earlier_releases --all       # also the slow, the excepted and the unchanged tests

A test that uses internals never runs. With --keep, COMMIT.internals lists these tests and the names that they use.

The tests run in a network namespace that has only loopback. The exit status is 1 if a test fails without an exception,
if an exception is stale or if nothing ran, and 2 if the check cannot run.
"""

from __future__ import annotations

import argparse
import json
import os
import shutil
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Sequence
from pathlib import Path

from compat.features.earlier_releases import RELEASES, examples, trees
from compat.features.earlier_releases.fingerprints import Function, Tree
from compat.features.earlier_releases.selection import covered_by, of_internals, select
from compat.features.earlier_releases.verdict import INTERNALS, NOT_RUN, AllowedFailure, judge, read_exceptions
from compat.harness.kafka_jars import ROOT
from klamm.tuples import NamedTuple

_LIST = Path(__file__).with_name("exceptions.toml")
_PROGRAMS = ("git", "tar", "unshare", "ip", "curl", "jq", "node")


class Scope(NamedTuple):
    """Which tests run, as chosen by `--all` and `--newest`."""

    runs_all: bool
    is_for_landing: bool


def _functions(root: Path, generated: dict[str, str]) -> dict[str, Function]:
    """Return a tree's test functions by node id."""
    tree = Tree(root, generated)
    files = trees.test_files(root, is_current=root == ROOT)
    paths = [*(path.relative_to(root).as_posix() for path in files), *generated]
    return {node_id: each for path in paths for node_id, each in tree.functions(path).items()}


def _write_internals(functions: dict[str, Function], path: Path) -> None:
    lines = [
        f"{node_id}: {' '.join(sorted(each.internals))}\n" for node_id, each in functions.items() if each.internals
    ]
    path.write_text("".join(lines), "utf-8")


def _run_pytest(
    folder: Path, files: list[str], skipped: dict[str, str], jobs: int, scope: Scope
) -> dict[str, list[str]]:
    """Run the tests of an extracted release, and return their outcomes by node id."""
    (folder / "skipped.json").write_text(json.dumps(skipped), "utf-8")
    isolated = ["unshare", "--map-root-user", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "-"]
    options = [
        "-p",
        f"{__package__}.plugin",
        "-p",
        "no:cacheprovider",
        "--continue-on-collection-errors",
        "--tb=native",
    ]
    options += ["-n", str(jobs), f"--basetemp={folder}.tmp", "--durations=40"]
    options.append("--timeout-method=thread")  # an event loop would swallow the exception that a signal raises
    if not scope.runs_all:
        options.append("--skip-soak-cases")
    if scope.is_for_landing and not scope.runs_all:
        options.append("--skip-only-in-all")
    environment = {name: value for name, value in os.environ.items() if name != "PYTHONDONTWRITEBYTECODE"}
    environment |= {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}", "no_proxy": "*"}
    command = [*isolated, sys.executable, "-m", "pytest", *options, *files]
    with folder.with_suffix(".log").open("w+", encoding="utf-8") as log:
        done = subprocess.run(command, cwd=folder, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        if done.returncode not in (0, 1) or not (folder / "outcomes.json").exists():
            log.seek(0)
            raise ChildProcessError(f"pytest ended with status {done.returncode}:\n{log.read()[-4000:]}")
    outcomes: dict[str, list[str]] = json.loads((folder / "outcomes.json").read_text("utf-8"))
    return outcomes


def check(releases: Sequence[str], folder: Path, scope: Scope, *, jobs: int) -> bool:
    """Print the result for each release, and return whether all have passed."""
    text = _LIST.read_text("utf-8")
    exceptions = read_exceptions(text, RELEASES)
    slow = [AllowedFailure("", test) for test in tomllib.loads(text).get("slow", ())]
    extended = tomllib.loads(text).get("extended", {})
    if unknown := extended.keys() - set(RELEASES):
        raise ValueError(f"[extended] in exceptions.toml names unknown releases: {', '.join(sorted(unknown))}")
    for release in releases:
        trees.extract(release, folder / release)
    covered = covered_by(_functions(ROOT, examples.test_modules(ROOT, is_current=True)).values())
    verdicts = []
    for release in releases:
        root = folder / release
        generated = examples.test_modules(root)
        (root / "examples").mkdir()
        for path, source in generated.items():
            (root / path).write_text(source, "utf-8")
        functions = _functions(root, generated)
        _write_internals(functions, root.with_suffix(".internals"))
        if unknown := set(extended.get(release, ())) - functions.keys():
            raise ValueError(f"[extended] in exceptions.toml: {release} has no test {', '.join(sorted(unknown))}")
        own = [each for each in exceptions if each.release == release]
        skipped = of_internals(functions)
        if not scope.runs_all:
            listed_as_slow = {node_id for node_id in functions if any(each.covers(node_id) for each in slow)}
            listed_as_slow.update(extended.get(release, ()))
            skipped, covered = select(functions, covered, listed_as_slow, own)
        skipped |= {each.test: NOT_RUN for each in own if not each.is_run and skipped.get(each.test) != INTERNALS}
        files = list(dict.fromkeys(node_id.partition("::")[0] for node_id in functions if node_id not in skipped))
        outcomes = _run_pytest(root, files, skipped, jobs, scope) if files else {}
        for path in [path for path in outcomes if "::" not in path]:  # pytest could not import the file
            outcomes |= {node_id: outcomes[path] for node_id in functions if node_id.startswith(f"{path}::")}
            del outcomes[path]
        # A file without a test to run is not collected, so its cases are unknown. Skipped functions count once.
        outcomes = {node_id: each for node_id, each in outcomes.items() if node_id.partition("[")[0] not in skipped}
        known = functions.keys() | outcomes.keys()
        outcomes |= {node_id: ["skipped", reason] for node_id, reason in skipped.items() if node_id in known}
        verdicts.append(judge(release, outcomes, exceptions))
        print(*verdicts[-1].problems, verdicts[-1], sep="\n\n", flush=True)
    return not any(verdict.problems for verdict in verdicts)


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("releases", nargs="*", metavar="COMMIT", help=f"default: {' '.join(RELEASES)}")
    parser.add_argument("--newest", action="store_true", help=f"only {RELEASES[0]}, without its only_in_all tests")
    parser.add_argument("--all", action="store_true", help="also run the slow, the excepted and the unchanged tests")
    parser.add_argument("--jobs", type=int, default=3, help="the number of pytest workers (default: 3)")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="keep the trees and logs in this new folder")
    args = parser.parse_args(arguments)
    if args.newest and args.releases:
        parser.error("give either --newest or commits")
    releases = args.releases or (RELEASES[:1] if args.newest else RELEASES)
    scope = Scope(runs_all=args.all, is_for_landing=args.newest)
    if missing := [name for name in _PROGRAMS if shutil.which(name) is None]:
        parser.error(f"not installed: {', '.join(missing)}")
    try:
        with tempfile.TemporaryDirectory(prefix="klamm-releases-") as temporary:
            if args.keep:
                args.keep.mkdir(parents=True)
            folder = (args.keep or Path(temporary)).resolve()
            return 0 if check(releases, folder, scope, jobs=args.jobs) else 1
    except (trees.MissingCommit, OSError, ValueError) as error:
        print(f"error: {error}", file=sys.stderr)
        return 2


if __name__ == "__main__":
    sys.exit(main())
