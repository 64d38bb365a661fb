"""Run each release's own Go, Node and Java tests on the current packages in clients/.

    python -m compat.features.earlier_releases.packages --newest    # for `.ci/run`, after the packages' own checks
    python -m compat.features.earlier_releases.packages             # for `.ci/run all`
    python -m compat.features.earlier_releases.packages --all       # also the files that the checkout has unchanged

The exit status is 1 if a test fails without an entry in package_exceptions.toml or if an entry is stale, and 2 if the
check cannot run.
"""

from __future__ import annotations

import argparse
import io
import json
import os
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final
from xml.etree import ElementTree

from compat.features.earlier_releases import RELEASES as ALL_RELEASES
from compat.features.earlier_releases.verdict import AllowedFailure, judge, read_exceptions
from compat.harness.kafka_jars import ROOT
from klamm.tuples import NamedTuple

RELEASES: Final = ALL_RELEASES[: ALL_RELEASES.index("d0963003") + 1]
"""The releases whose packages' tests run on the current ones, newest first."""
_EXCEPTIONS: Final = Path(__file__).with_name("package_exceptions.toml")
_OUTPUT_MAX: Final = 4000

Outcomes = Iterator[tuple[str, tuple[str, str]]]
"""Each test as "file::name", with "passed", "failed" or "skipped", and the details. A file that fails has no name."""


class Package(NamedTuple):
    """A folder of clients/. `suite` matches all files of its tests, and `test_file` those that a runner is given."""

    folder: str
    suite: str
    test_file: str
    run: Callable[[Path, list[str]], Outcomes]


def _output_of(folder: Path, *command: str) -> tuple[int, str]:
    environment = os.environ | {"KLAMM_EXECUTABLE": str(Path(sys.executable).with_name("klamm"))}
    done = subprocess.run(
        command, cwd=folder, env=environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
    )
    return done.returncode, done.stdout.decode(errors="replace")


def _run_go(root: Path, files: list[str]) -> Outcomes:
    file_of = {name: file for file in files for name in re.findall(r"(?m)^func (Test\w+)", _text(root / file))}
    pattern = f"-run=^({'|'.join(file_of)})$"
    _, output = _output_of(root / "clients/go", "go", "test", "-json", "-count=1", "-timeout=5m", pattern, ".")
    events = [json.loads(line) for line in output.splitlines() if line.startswith("{")]
    for name, file in file_of.items():
        own = [event for event in events if event.get("Test", "").partition("/")[0] == name]
        action = next((event["Action"] for event in reversed(own) if event["Test"] == name), None)
        details = "".join(event.get("Output", "") for event in own or events) or output
        yield f"{file}::{name}", ({"pass": "passed", "skip": "skipped"}.get(action or "", "failed"), details)


def _run_node(root: Path, files: list[str]) -> Outcomes:
    if not (modules := ROOT / "clients/node/node_modules").is_dir():
        raise FileNotFoundError(f"{modules} is missing: run clients/node/check first")
    (root / "clients/node/node_modules").symlink_to(modules)
    for file in files:
        status, output = _output_of(root / "clients/node", "node", "--test", "--test-reporter=tap", str(root / file))
        results = re.findall(r"^(ok|not ok) \d+ - (.*?)( # SKIP.*)?\n((?:  .*\n)*)", output, re.M)
        for result, name, skipped, details in results:
            yield f"{file}::{name}", ("failed" if result != "ok" else "skipped" if skipped else "passed", details)
        if not results or (status != 0 and all(result == "ok" for result, *_ in results)):
            yield file, ("failed", output)


def _run_java(root: Path, files: list[str]) -> Outcomes:
    options = ["--batch-mode", "--quiet", "-Dklamm.archives=none", "-Dmaven.test.failure.ignore"]
    options += ["-Dsurefire.failIfNoSpecifiedTests=false", "-Dtest=" + ",".join(Path(file).stem for file in files)]
    modules = ",".join({file.split("/")[2] for file in files})
    _, output = _output_of(root / "clients/jvm", "mvn", *options, "-pl", modules, "-am", "package")
    for file in files:
        module, _, source = file.partition("/src/test/java/")
        report = root / module / f"target/surefire-reports/TEST-{source.removesuffix('.java').replace('/', '.')}.xml"
        cases = list(ElementTree.parse(report).iter("testcase")) if report.exists() else []
        for case in cases:
            failures = [each.text or "" for each in case if each.tag in ("failure", "error")]
            outcome = "failed" if failures else "passed" if case.find("skipped") is None else "skipped"
            yield f"{file}::{case.get('name')}", (outcome, "".join(failures))
        if not cases:
            yield file, ("failed", output)


PACKAGES: Final = (
    Package("clients/go", r".*_test\.go|.*/testdata/.*", r".*_test\.go", _run_go),
    Package("clients/node", r"clients/node/test/.*", r"clients/node/test/[^/]*\.test\.mjs", _run_node),
    Package("clients/jvm", r".*/src/test/.*", r".*Test\.java", _run_java),
)


def _text(path: Path) -> str:
    """Return a file's text whatever its line ends, or "" if it does not exist."""
    return path.read_text("utf-8", errors="replace") if path.is_file() else ""


def _git(*arguments: str) -> bytes:
    done = subprocess.run(["git", "-C", ROOT, *arguments], capture_output=True)
    if done.returncode != 0:
        raise OSError(f"git has failed; this check needs a clone with its history: {done.stderr.decode().strip()}")
    return done.stdout


def combine(release: str, package: Package, root: Path) -> list[str]:
    """Write the current package to `root`, but with the release's tests. Return the paths of those tests' files."""
    listed = _git("ls-files", "-z", "--cached", "--others", "--exclude-standard", package.folder, "LICENSE")
    for path in listed.decode().split("\0"):
        if (ROOT / path).is_file() and not re.fullmatch(package.suite, path):
            (root / path).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / path, root / path)
    with tarfile.open(fileobj=io.BytesIO(_git("archive", release, package.folder))) as archive:
        members = [each for each in archive if each.isfile() and re.fullmatch(package.suite, each.name)]
        for member in members:
            content = archive.extractfile(member)
            assert content is not None
            (root / member.name).parent.mkdir(parents=True, exist_ok=True)
            (root / member.name).write_bytes(content.read())
    return [member.name for member in members]


def files_to_run(package: Package, is_changed: Mapping[str, bool]) -> list[str]:
    """Return the test files that the package's own check does not cover. A changed helper or fixture affects all."""
    tests = [path for path in is_changed if re.fullmatch(package.test_file, path)]
    has_changed_helper = any(changed for path, changed in is_changed.items() if path not in tests)
    return [path for path in tests if has_changed_helper or is_changed[path]]


def check(release: str, root: Path, exceptions: Sequence[AllowedFailure], *, runs_all: bool) -> bool:
    """Print the result for a release, and return whether it has passed."""
    outcomes: dict[str, tuple[str, str]] = {}
    for package in PACKAGES:
        suite = combine(release, package, root)
        is_changed = {path: runs_all or _text(root / path) != _text(ROOT / path) for path in suite}
        files, all_files = files_to_run(package, is_changed), files_to_run(package, dict.fromkeys(suite, True))
        if not all_files:
            raise ValueError(f"{release} has no tests in {package.folder}")
        unchanged = len(all_files) - len(files)
        print(f"{release} {package.folder}: running {len(files)} test files; {unchanged} are unchanged", flush=True)
        for test, (outcome, details) in package.run(root, files) if files else ():
            outcomes[test] = outcome, details[-_OUTPUT_MAX:]
    if not outcomes and not any(each.release == release for each in exceptions):
        return True
    verdict = judge(release, outcomes, exceptions)
    print(*verdict.problems, verdict, sep="\n\n", flush=True)
    return not verdict.problems


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--all", action="store_true", help="also run the files that the current tree has unchanged")
    parser.add_argument("--newest", action="store_true", help=f"only {RELEASES[0]}")
    args = parser.parse_args(arguments)
    releases = RELEASES[:1] if args.newest else RELEASES
    try:
        exceptions = read_exceptions(_EXCEPTIONS.read_text("utf-8"), RELEASES)
        with tempfile.TemporaryDirectory(prefix="klamm-packages-") as folder:
            passed = [check(each, Path(folder, each), exceptions, runs_all=args.all) for each in releases]
    except (OSError, ValueError) as error:
        print(f"error: {error}", file=sys.stderr)
        return 2
    return 0 if all(passed) else 1


if __name__ == "__main__":
    sys.exit(main())
