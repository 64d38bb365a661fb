"""Run sarama's own functional tests on five brokers behind toxiproxy, and check the results against this folder's
lists.

    python -m compat.clients.sarama.functional --target klamm|kafka [--short] [--run REGEX] [--log FILE]

The tests and toxiproxy are downloaded from the Go module proxy and run unchanged. The tests expect brokers at
127.0.0.1:29091 to 29095, and a `docker` command that stops and starts them. `functional_environment.py` provides both.
"""

from __future__ import annotations

import argparse
import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Collection
from pathlib import Path

from compat.clients.allow_list import Lists, run_and_check
from compat.clients.drive.build import go_test_binary, go_tool
from compat.clients.sarama.functional_environment import CLUSTERS, FunctionalEnvironment
from compat.clients.suites import Result
from compat.harness.kafka_cluster import KafkaCluster
from compat.harness.klamm_cluster import KlammCluster
from klamm.kproto.release import KAFKA_VERSION

VERSION = "1.62.0"
TOXIPROXY = "github.com/Shopify/toxiproxy/v2/cmd/server@v2.5.0"
HERE = Path(__file__).resolve().parent
LISTS = Lists.of(HERE)
TIMEOUT_S = 1500
_VERDICT = re.compile(r"^--- (PASS|FAIL|SKIP): (\w+) \(")
_BEGUN = re.compile(r"^=== (?:RUN|CONT)   ?(\w+)$")
SLOW = "slow"
"""The comment in tests.allow that marks a test which takes more than two seconds."""


def results(output: str) -> Result:
    """Parse the output of `go test -v` by top-level test. A test that started but never finished counts as failed."""
    passed: list[str] = []
    failed: dict[str, str] = {}
    skipped: dict[str, str] = {}
    running: list[str] = []
    said: list[str] = []
    for line in output.splitlines():
        if begun := _BEGUN.match(line):
            running, said = [*running, begun[1]], []
        elif found := _VERDICT.match(line):
            verdict, name = found.groups()
            running = [one for one in running if one != name]
            if verdict == "PASS":
                passed.append(name)
            else:
                (failed if verdict == "FAIL" else skipped)[name] = _why(said)
        else:
            said.append(line)
    return Result(passed, failed | {name: f"no end: {_why(said)}" for name in running}, skipped)


def _why(said: list[str]) -> str:
    """Extract the failure reason from a Go test's output lines, searching from the end.

    The reason is either an "Error:" or "panic:" line plus the next line, or a message with a `.go:` source location.
    """
    lines = [line.strip() for line in said]
    for number in reversed(range(len(lines))):
        if lines[number].startswith(("Error:", "panic:")):
            return " ".join(" ".join(lines[number : number + 2]).split())[:200]
        if ".go:" in lines[number] and not lines[number].startswith(("Error Trace:", "/")):
            return lines[number][:200]
    return lines[-1][:200] if lines else ""


def run(cluster: KlammCluster | KafkaCluster, pattern: str, log: Path) -> Result:
    """Start `cluster`, and run the tests whose names match `pattern`."""
    tests = go_test_binary(HERE, "github.com/IBM/sarama", "functional")
    with tempfile.TemporaryDirectory(prefix="compat-sarama-") as folder, cluster:
        with FunctionalEnvironment(cluster, go_tool(TOXIPROXY), Path(folder)) as around:
            environment = os.environ | around.environment | {"KAFKA_VERSION": KAFKA_VERSION}
            with open(log, "ab") as output:
                start = output.tell()
                subprocess.run(
                    [str(tests), "-test.v", f"-test.run={pattern}", f"-test.timeout={TIMEOUT_S}s"],
                    cwd=folder, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output,
                    timeout=TIMEOUT_S + 60, check=False,
                )  # fmt: skip
        return results(log.read_bytes()[start:].decode(errors="replace"))


def chosen(names: Collection[str]) -> str:
    """Return a pattern that matches exactly these tests."""
    return f"^({'|'.join(sorted(names))})$"


def check(target: str, names: Collection[str], log: Path) -> int:
    """Run the named sarama tests on `target` ("klamm" or "kafka"), and return an exit status.

    The status is 1 if no test passed, or if a test did not pass that this folder's `tests.*` files require.
    """
    return run_and_check(
        "sarama", VERSION, target, LISTS,
        lambda some: run(CLUSTERS[target](), chosen(names if some is None else some), log), names,
    )  # fmt: skip


def short() -> set[str]:
    """Return the tests that must pass and take less than two seconds each."""
    return {name for name, reason in LISTS.allow.items() if reason != SLOW}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--target", choices=sorted(CLUSTERS), default="klamm")
    parser.add_argument("--short", action="store_true", help="only what must pass and is quick")
    parser.add_argument("--run", default="", metavar="REGEX", help="only tests that match")
    parser.add_argument("--log", type=Path, help="what the tests say goes here too")
    options = parser.parse_args()
    names = short() if options.short else {name for names in LISTS for name in names}
    with tempfile.TemporaryDirectory(prefix="compat-sarama-log-") as folder:
        log = options.log or Path(folder) / "sarama.log"
        return check(options.target, {name for name in names if re.search(options.run, name)}, log)


if __name__ == "__main__":
    sys.exit(main())
