"""Tests how samples become the goals table and the benchmarks page. No broker is needed."""

from __future__ import annotations

import json
from typing import Any

import pytest

from compat.bench import goals, page, report
from compat.bench.__main__ import SETS, parse
from compat.bench.metrics import METRICS

SAMPLES = {
    "tiny_per_s": {"klamm": [30.0, 10.0, 90.0], "pure": [12.0], "before": [8.0], "kafka": [20.0]},
    "tiny_cpu_us": {"klamm": [15.0], "klamm-memory": [12.0], "kfake": [10.0], "floor": [10.0], "kafka": [60.0]},
    "no_rules_cpu_us": {"klamm": [20.0]},
    "other_rules_cpu_us": {"klamm": [30.0]},
    "cluster_first_cpu_ms": {"klamm": [120.0]},
}


def result(samples: report.Samples, commit: str = "c0ffee00") -> dict[str, Any]:
    machine = {"cores": 16, "python": "3.14.0", "system": "Linux"}
    run = {"date": "2027-01-01", "commit": commit, "machine": machine, "load_before": 0.1, "rounds": 5, "seconds": 1}
    return run | {"rows": report.rows(samples)}


def stored() -> Any:
    return json.loads((page.DOCS / "benchmarks.json").read_text(encoding="utf-8"))


def test_each_goal_divides_by_its_own_side_and_is_missed_in_its_own_direction() -> None:
    medians = goals.medians(report.rows(SAMPLES))
    columns = {name: (medians, name) for name in ("klamm", "pure", "absent")}
    assert list(goals.table("ratio", goals.GOALS, columns)) == [
        "| ratio | goal | klamm | pure |",
        "| --- | --- | --- | --- |",
        "| small requests per second, 32 connections | ≥ 1.3 | 1.50 | **0.60** |",
        "| vs. kfake, in memory: CPU per small request | ≤ 0.8 | **1.20** |  |",
        "| vs. the floor (a minimal C server): CPU per small request | ≤ 2 | 1.50 |  |",
        "| vs. itself: CPU when another client has a quota and a fault rule | ≤ 1.1 | **1.50** |  |",
        "| not a ratio: CPU for the first `Cluster()` in a process, in ms | ≤ 150 | 120 |  |",
    ]


def test_goals_and_stored_rows_name_known_metrics() -> None:
    named = {key for goal in (*goals.GOALS, *goals.GROWTH_GOALS) for key in (goal.metric, goal.base) if key}
    assert (named | {row["metric"] for row in stored()["rows"]}) - {metric.key for metric in METRICS} == set()


def test_a_part_is_renewed_with_its_commit_and_leaves_the_others_alone() -> None:
    before = stored()
    after = json.loads(page.data_file(page.renewed(before, "table", result(SAMPLES))))
    rows = [row for row in after["rows"] if row["part"] == "table"]
    assert {row["metric"] for row in rows} == set(SAMPLES) and not any("before" in row for row in rows)
    assert [row for row in after["rows"] if row not in rows] == [r for r in before["rows"] if r["part"] != "table"]
    text = page.files(after)["benchmarks.md"]
    assert "| table | 2027-01-01 | c0ffee00 | Linux, 16 cores, Python 3.14.0 | 5 |" in text
    assert f"| log | {before['parts']['log']['date']} | {before['parts']['log']['commit']} |" in text


def test_a_row_that_is_measured_again_replaces_only_itself() -> None:
    whole = page.renewed(stored(), "table", result(SAMPLES))
    again = page.renewed(whole, "table", result({"tiny_per_s": {"klamm": [50.0], "kafka": [25.0]}}), is_whole=False)
    ratios = [(row["metric"], row["ratio"]) for row in again["rows"] if row["part"] == "table"]
    assert len(ratios) == len(SAMPLES) and {("tiny_per_s", 2.0), ("tiny_cpu_us", 0.25)} < set(ratios)


def test_the_page_has_a_run_beside_busy_processes_in_columns_of_its_own() -> None:
    quiet = page.renewed(stored(), "table", result(SAMPLES))
    both = page.renewed(quiet, "busy", result({"tiny_per_s": {"klamm": [14.0], "pure": [5.0], "kafka": [10.0]}}))
    row = "| small requests per second, 32 connections | ≥ 1.3 | 1.50 | **0.60** | 1.40 | **0.50** |"
    assert row in page.files(both)["benchmarks.md"]


@pytest.mark.parametrize("part", page.PARTS)
def test_the_options_of_a_part_select_subjects(part: str) -> None:
    assert parse(page.PARTS[part].split()).subjects


def test_the_default_is_the_whole_table() -> None:
    assert parse([]).subjects == list(SETS["table"])


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("--only tiny,tinny", "no subject is called 'tinny'"),
        ("--sides before", "no side is called 'before'"),
        ("--only fetch --sides floor", "fetch measures none of the sides floor"),
        ("--before docs", "docs is not a checkout of klamm"),
        ("--json missing/run.json", "the directory missing does not exist"),
        ("--rounds 0", "at least 1"),
    ],
)
def test_wrong_options_are_refused_before_the_run(
    arguments: str, message: str, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit):
        parse(arguments.split())
    assert message in capsys.readouterr().err
