"""Run kafka-python's own integration tests against a target, and check the results against this folder's lists.

    python -m compat.clients.kafka_python.integration --target klamm|kafka [-- pytest arguments]

The tests are downloaded from PyPI.
"""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Collection, Sequence
from pathlib import Path

from compat.clients.allow_list import Lists, run_and_check
from compat.clients.suites import Result
from compat.harness.kafka_jars import ROOT, cache_dir, cache_lock
from klamm.kproto.release import KAFKA_VERSION

VERSION = "3.0.13"
HERE = Path(__file__).resolve().parent
LISTS = Lists.of(HERE)
TIMEOUT_S = 540


def sdist() -> Path:
    """Return the folder with the unpacked source distribution, which is downloaded on first use."""
    name = f"kafka_python-{VERSION}"
    place = cache_dir() / name
    with cache_lock(name):
        if not place.exists():
            with tempfile.TemporaryDirectory(dir=cache_dir()) as beside:
                pip = [sys.executable, "-m", "pip", "download", "-q", "--no-deps", "--no-binary", "kafka-python"]
                # Before version 25.3, pip has only the first variable. Both split a path at spaces, but a URL has none.
                names = "PIP_CONSTRAINT", "PIP_BUILD_CONSTRAINT"
                env = os.environ | dict.fromkeys(names, (HERE / "constraints-build.txt").as_uri())
                subprocess.run([*pip, "-d", beside, f"kafka-python=={VERSION}"], env=env, check=True)
                with tarfile.open(Path(beside) / f"{name}.tar.gz") as archive:
                    archive.extractall(beside, filter="data")
                (Path(beside) / name).rename(place)
    return place


def run(target: str, arguments: Sequence[str] = (), tests: Collection[str] | None = None) -> Result:
    """Run kafka-python's integration tests on `target` ("klamm" or "kafka"): those named in `tests`, or else all.

    They import the `kafka` package from the downloaded source distribution, not from the installed one.
    """
    source = sdist()
    paths = [str(source / "test" / "integration" / test) for test in (("",) if tests is None else tests)]
    with tempfile.TemporaryDirectory(prefix="compat-kafka-python-") as folder:
        outcomes = Path(folder) / "outcomes.json"
        command = [
            sys.executable, "-m", "pytest", "-p", "compat.clients.kafka_python.external_broker", "-p", "no:klamm",
            "-p", "no:cacheprovider", "-c", os.devnull, "--rootdir", str(source), "--target", target,
            "--sdist", str(source), "--outcomes", str(outcomes), "--timeout", "120", "-q", "--tb=short",
            "--show-capture=no", *arguments, *paths,
        ]  # fmt: skip
        environment = os.environ | {"KAFKA_VERSION": KAFKA_VERSION, "PYTHONPATH": f"{source}{os.pathsep}{ROOT}"}
        environment.pop("KAFKA_URI", None)
        subprocess.run(command, cwd=folder, env=environment, timeout=TIMEOUT_S, check=False)
        if not outcomes.exists():
            raise SystemExit("pytest ended without outcomes")
        found: dict[str, dict[str, str]] = json.loads(outcomes.read_text())
    reasons: dict[str, dict[str, str]] = {"passed": {}, "failed": {}, "skipped": {}}
    for name, told in found.items():
        reasons[told["outcome"]][name] = told["reason"]
    return Result(list(reasons["passed"]), reasons["failed"], reasons["skipped"])


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--target", choices=["klamm", "kafka"], default="klamm")
    parser.add_argument("pytest", nargs="*", help="for pytest, after --; then a test that did not run is no failure")
    options = parser.parse_args()
    # If pytest arguments select some of the tests, check only those.
    first = run(options.target, options.pytest) if options.pytest else None
    wanted = None if first is None else {*first.passed, *first.failed, *first.skipped}

    def some(names: Collection[str] | None) -> Result:
        return first if first is not None and names is wanted else run(options.target, options.pytest, names)

    return run_and_check("kafka_python_integration", VERSION, options.target, LISTS, some, wanted)


if __name__ == "__main__":
    sys.exit(main())
