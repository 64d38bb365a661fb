"""Defines the sarama test suites: the tests that all client libraries run, and sarama's own functional tests."""

from __future__ import annotations

import tempfile
from pathlib import Path

from compat.clients.sarama import functional
from compat.clients.suites import Result, Suite, pytest_suite
from compat.harness.targets import Target

HERE = Path(__file__).resolve().parent


def _functional(target: Target) -> Result:
    """Run sarama's functional tests on a newly started cluster of the same product as `target` (klamm or Kafka).

    `target` itself cannot be used, because the tests stop brokers. On klamm, the tests listed in `tests.later` are
    skipped: they need features that klamm lacks, and their timeouts would take half of the run.
    """
    lists = functional.LISTS
    names = {name for names in lists for name in names}
    if target.name not in functional.CLUSTERS:
        return Result([], {}, dict.fromkeys(sorted(names), "needs a cluster of its own"))
    later = {name: f"{why} [not run]" for name, why in lists.later.items()} if target.name == "klamm" else {}
    with tempfile.TemporaryDirectory(prefix="compat-sarama-log-") as folder:
        cluster = functional.CLUSTERS[target.name]()
        found = functional.run(cluster, functional.chosen(names - later.keys()), Path(folder) / "log")
    told = lists.sorted_out(target.name, found)
    return Result(told.passed, told.failed, {**told.skipped, **later})


SUITES = [
    pytest_suite("sarama", functional.VERSION, needs=("go",), tests="test_sarama.py"),
    Suite("sarama_functional", functional.VERSION, _functional, HERE / "tests.allow", needs=("go",)),
]
