"""`klamm explore` finds the planted bugs, and gives no alarm for the corrected applications."""

from __future__ import annotations

import re

import pytest

from compat.features.explore.__main__ import main
from compat.features.explore.corpus import APPLICATIONS, APPS, Bug
from compat.features.explore.exploration import TIMEOUT_S, explore


@pytest.mark.parametrize("application", APPLICATIONS, ids=lambda application: application.name)
def test_each_bug_is_marked_in_the_source_and_has_its_own_findings(application):
    marked = re.findall(r"Bug: ([\w-]+)", (APPS / application.source).read_text("utf-8"))
    assert sorted(marked) == sorted(bug.name for bug in application.bugs)
    findings = [(verdict, kind) for bug in application.bugs for verdict in bug.verdicts for kind in bug.fault_kinds]
    assert len(findings) == len(set(findings)), "one finding would count for two bugs"


def test_a_bug_is_shown_at_any_moment_but_only_at_its_own_target():
    bug = Bug("example", ("lost",), ("kill-after-commit", "refused-write:retry"))
    faults = ["kill-after-commit@last", "kill-after-commit:group", "refused-write:retry@3", "refused-write:dead"]
    assert [bug.is_shown_by("lost", fault) for fault in faults] == [True, True, True, False]


def test_a_sink_loses_rows_while_postgresql_is_down():
    sink = next(each for each in APPLICATIONS if each.name == "postgres-sink")
    result = explore(["--replay", "dependency-down:postgres", *sink.arguments(fixed=False)])
    assert result["status"] == 1, result["output"]
    findings = [(finding["verdict"], finding["fault"]) for finding in result["report"]["findings"]]
    assert findings == [("lost", "dependency-down:postgres")], result["output"]


def test_the_commit_of_the_last_record_overtakes_a_slow_one():
    workers = next(each for each in APPLICATIONS if each.name == "confluent-workers")
    result = explore(["--replay", "kill-after-commit@last", *workers.arguments(fixed=False)])
    assert [finding["verdict"] for finding in result["report"]["findings"]] == ["lost"], result["output"]


@pytest.mark.soak("explores all applications")
@pytest.mark.needs(*{program for application in APPLICATIONS for program in application.needs})
@pytest.mark.timeout(TIMEOUT_S * len(APPLICATIONS))
@pytest.mark.parametrize("subcommand", ["bugs", "corrected"])
def test_the_goal_is_met(subcommand):
    assert main([subcommand]) == 0, "see the captured output"


@pytest.mark.soak("starts real Kafka")
@pytest.mark.needs("java")
@pytest.mark.timeout(TIMEOUT_S)
def test_a_transaction_really_times_out_on_kafka():
    ledger = next(each for each in APPLICATIONS if each.name == "confluent-ledger")
    result = explore(["--engine", "kafka", "--replay", "transaction-timeout", *ledger.arguments(fixed=True)])
    assert result["status"] == 0, result["output"]
    assert re.search("commits its transaction: (PRODUCER_FENCED|INVALID_PRODUCER_EPOCH)", result["output"])
