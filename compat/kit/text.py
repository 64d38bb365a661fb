"""The results of a run as text for a terminal."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from textwrap import wrap
from typing import Any

WIDTH = 140
"""The width at which long lines are wrapped."""
SCENARIOS = ("groups", "producers", "upkeep", "live_configs", "offsets", "scenarios")
"""Modules of cases whose steps depend on earlier ones."""

_MARKS = {"equal": "=", "explained": "~", "unexplained": "!"}
_LEGEND = "= equal   ~ known difference   ! unknown difference   . not tested   - not served"


def verdict(row: Mapping[str, int]) -> str:
    """The worst result that a row counts."""
    return next((name for name in ("unexplained", "explained") if row[name]), "equal")


def share(report: Mapping[str, Any]) -> str:
    """The percentage of equal responses, never rounded up to 100."""
    answers, equal = report["answers"], report["equal"]
    if not answers:
        return "-"
    return "100 %" if equal == answers else f"{min(equal / answers * 100, 99.99):.2f} %"


def table(report: Mapping[str, Any]) -> str:
    """The whole text."""
    return "\n".join(_lines(report)) + "\n"


def _lines(report: Mapping[str, Any]) -> Iterator[str]:
    yield f"{report.get('target_name', report['target'])} against {report.get('against_name', report['against'])}"
    yield ""
    if report["api_versions"]:
        yield f"{'API':32} {'responses':>9} {'equal':>8}  versions      {_LEGEND}"
        yield from _api_lines(report)
        yield ""
        yield "scenarios"
        yield from _scenario_lines(report)
        yield ""
    if report["suites"]:
        columns = "".join(f" {name:>8}" for name in ("passed", "failed", "skipped"))
        yield f"{'client suite':32}{columns} {'lost':>6}   reference: passed, failed"
        yield from map(_suite_line, report["suites"])
        yield ""
    yield from _skip_lines(report)
    yield from _difference_lines(report)
    yield from _random_lines(report)
    yield from _text_lines(report.get("texts"))
    if report.get("left_out", 0) > 0:
        yield f"{report['left_out']} cases did not run"
    yield f"cases {report['cases']}, responses {report['answers']}: {report['equal']} equal ({share(report)}), " \
          f"{report['explained']} explained, {report['unexplained']} unexplained"  # fmt: skip


def _text_lines(texts: Mapping[str, Any] | None) -> Iterator[str]:
    if not texts or not texts["messages"]:
        return
    for case, lines in texts["differences"].items():
        yield f"{case}: error messages differ"
        yield from (f"  {line}" for line in lines)
        yield ""
    explained = sum(row["messages"] for row in texts["explained"])
    yield f"error messages {texts['messages']}: {texts['equal']} equal, {explained} explained, " \
          f"{texts['unexplained']} with other words"  # fmt: skip


def by_api(report: Mapping[str, Any]) -> dict[str, dict[int, Mapping[str, Any]]]:
    """API -> version -> row, APIs in the order of the report."""
    rows: dict[str, dict[int, Mapping[str, Any]]] = {}
    for row in report["api_versions"]:
        rows.setdefault(row["api"], {})[row["version"]] = row
    return rows


def _api_lines(report: Mapping[str, Any]) -> Iterator[str]:
    rows = by_api(report)
    not_asked = {row["api"]: row["versions"] for row in report.get("not_asked", ())}
    absent = {row["api"]: row["versions"] for row in report.get("absent", ())}
    for api in sorted({*rows, *not_asked, *absent}):
        versions = rows.get(api, {})
        if report.get("is_part") and not versions:
            continue
        marks = {version: _MARKS[verdict(row)] for version, row in versions.items()}
        marks |= dict.fromkeys(not_asked.get(api, ()), ".") | dict.fromkeys(absent.get(api, ()), "-")
        equal = sum(row["equal"] for row in versions.values())
        answers = sum(row[name] for row in versions.values() for name in _MARKS)
        shown = " ".join(f"{version}{mark}" for version, mark in sorted(marks.items()))
        yield f"{api:32} {answers:9} {equal:8}  {shown}"


def _scenario_lines(report: Mapping[str, Any]) -> Iterator[str]:
    for row in report["by_case"]:
        if row["case"].partition(".")[0] in SCENARIOS:
            cut = f"  (ended early: {row['cut']})" if row.get("cut") else ""
            yield f"  {_MARKS[verdict(row)]} {row['case']}: {row['equal']} equal of {_answers(row)}{cut}"


def _answers(row: Mapping[str, Any]) -> int:
    return sum(row[name] for name in _MARKS)


def _suite_line(row: Mapping[str, Any]) -> str:
    name = f"{row['suite']} {row['version']}"
    if "target" not in row:
        return f"{name:32} did not run: {row.get('not_run', 'no reason given')}"
    ours, other = row["target"], row.get("against", {"passed": 0, "failed": {}})
    counts = f"{ours['passed']:8} {len(ours['failed']):8} {len(ours['skipped']):8} {len(row['lost']):6}"
    return f"{name:32} {counts}   {other['passed']}, {len(other['failed'])}"


def _random_lines(report: Mapping[str, Any]) -> Iterator[str]:
    search = report.get("random")
    if not search:
        return
    count = len(search["smallest"])
    yield f"random requests: {search['requests']} (seed {search['seed']}); {count} with different responses, reduced:"
    for row in search["smallest"]:
        yield f"  {row['api']} v{row['version']} {row['request']}"
        yield from (f"    {line.partition(chr(10))[0]}" for line in row["differences"])
    yield ""


def not_passed(row: Mapping[str, Any]) -> dict[str, list[str]]:
    """Reason -> tests of a suite that pass only with the reference, if a list has the reason.

    Such tests count as skipped, with `reason [observed outcome]` (compat/clients/allow_list.py).
    """
    by_reason: dict[str, list[str]] = {}
    others = row.get("against", {"skipped": {}})["skipped"]
    for test, why in sorted(row.get("target", {"skipped": {}})["skipped"].items()):
        reason, bracket, _ = why.partition(" [")
        if bracket and test not in others:
            by_reason.setdefault(reason, []).append(test)
    return by_reason


def skips(report: Mapping[str, Any]) -> dict[str, list[str]]:
    """Reason -> what did not run for it: steps of a case, the rest of a case, or tests of a suite."""
    by_reason: dict[str, list[str]] = {}
    for row in report["by_case"]:
        for reason, count in row.get("skipped", {}).items():
            by_reason.setdefault(reason, []).append(f"{row['case']} ({count})")
        if row.get("cut"):
            by_reason.setdefault(row["cut"], []).append(f"{row['case']} ({'the rest' if _answers(row) else 'all'})")
    for row in report["suites"]:
        if row.get("left_out"):
            by_reason.setdefault(row["left_out"], []).append(f"suite {row['suite']} (some tests)")
    return dict(sorted(by_reason.items()))


def _skip_lines(report: Mapping[str, Any]) -> Iterator[str]:
    if by_reason := skips(report):
        yield "skipped, and not counted (number of requests)"
        for reason, parts in by_reason.items():
            yield from wrap(f"{reason}: {', '.join(parts)}", WIDTH, initial_indent="  ", subsequent_indent="    ")
        yield ""


def _difference_lines(report: Mapping[str, Any]) -> Iterator[str]:
    for row in report["by_case"]:
        if row.get("differences"):
            yield f"{row['case']}: {row['unexplained']} responses differ"
            yield from (f"  {line}" for line in row["differences"])
            yield ""
    for name, why in report["broken"].items():
        yield f"{name} failed: {why}"
    for suite in report["suites"]:
        for test, why in suite["lost"].items():
            yield f"suite {suite['suite']} lost {test}: {why}"
        for reason, tests in not_passed(suite).items():
            yield f"suite {suite['suite']}: {len(tests)} tests fail: {reason}"
