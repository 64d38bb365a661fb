"""Renders the report of a run as text for a terminal."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import groupby
from textwrap import wrap

from compat.clients.uses import NOT_RUN, PASSED
from compat.harness.topic_setup import settings_text
from compat.kit.findings.grades import MEANINGS, rank
from compat.kit.matrix import USES, WORKS
from compat.kit.report import (
    Cause,
    Cell,
    Change,
    CheckRow,
    Counts,
    HasCauses,
    Report,
    SuiteCounts,
    SuiteRow,
    Texts,
    Totals,
    UseCell,
    VersionRow,
    response_count,
)
from klamm.system.humanize import tallied

WIDTH = 140
"""The width at which long lines are wrapped."""
WORST = 10
"""How many of the worst problems the report describes in full detail."""
_MORE_CAUSES = 20
_REASONS = 12

_NO_TESTS: SuiteCounts = {"passed": 0, "failed": {}, "skipped": {}}
_MARKS = {"equal": "=", "explained": "~", "unexplained": "?"}
_GRADE_MARKS = {"serious": "!", "unusual": "u", "cosmetic": "c"}
_LEGEND = "= equal  ~ documented  c cosmetic  u unusual  ! serious  ? not graded  . not tested  - not advertised"


def verdict(row: Counts) -> str:
    """Return the worst category that has any responses in `row`: "unexplained", "explained" or "equal"."""
    return "unexplained" if row["unexplained"] else "explained" if row["explained"] else "equal"


def share(report: Totals) -> str:
    """Return the percentage of equal responses, never rounded up to 100."""
    answers, equal = report["answers"], report["equal"]
    if not answers:
        return "-"
    return "100 %" if equal == answers else f"{min(equal / answers * 100, 99.99):.2f} %"


def printable(text: str) -> str:
    """Replace control characters, with which a server's strings could manipulate a terminal."""
    return "".join(char if char == "\n" or char.isprintable() else "\ufffd" for char in text)


def names(report: Report) -> tuple[str, str]:
    """Return the names of the tested server and of the reference."""
    return report.get("target_name", report["target"]), report.get("reference", report["against"])


def table(report: Report) -> str:
    """Render the whole report as text."""
    return printable("\n".join(_lines(report))) + "\n"


def _lines(report: Report) -> Iterator[str]:
    yield "{} against {}".format(*names(report))
    for line in topic_settings(report):
        yield from wrap(line, WIDTH)
    yield ""
    yield from _baseline_lines(report)
    yield from _cause_sections(report)
    yield from _workload_lines(report)
    yield from _matrix_lines(report)
    if report["api_versions"]:
        yield f"{'API':32} {'responses':>9} {'equal':>8}  versions:  {_LEGEND}"
        yield from _api_lines(report)
        yield ""
    if report["suites"]:
        columns = "".join(f" {name:>8}" for name in ("passed", "failed", "skipped"))
        yield f"{'client suite':32}{columns} {'lost':>6}   reference: passed, failed"
        yield from map(_suite_line, report["suites"])
        yield ""
    yield from _skip_lines(report)
    yield from _failure_lines(report)
    yield from _random_lines(report)
    yield from _text_lines(report.get("texts"), is_detailed=report["target"] == "klamm")
    if report.get("left_out", 0) > 0:
        yield f"{report['left_out']} cases did not run"
    if "grades" in report:
        yield "causes: " + ", ".join(f"{count} {grade}" for grade, count in report["grades"].items())
    yield f"cases {report['cases']}, responses {report['answers']}: {report['equal']} equal ({share(report)}), " \
          f"{report['explained']} explained, {report['unexplained']} unexplained"  # fmt: skip


def topic_settings(report: Report) -> Iterator[str]:
    """Yield sentences that name the kit's topic settings, which a real client may need to repeat a finding."""
    if settings := report.get("topic_settings"):
        yield f"The cases use records dated 2020, and topics with {settings_text(settings)}."
    if settings := report.get("workload", {}).get("topic_settings"):
        yield f"The workload uses topics with {settings_text(settings)}."


def causes_by_id(report: Report) -> dict[str, tuple[int, Cause]]:
    """Map each problem id to its number and its entry in the report.

    A problem that was merged into another one maps to that one's number and entry.
    """
    numbered = enumerate(report.get("causes", ()), 1)
    return {
        name: (number, row) for number, row in numbered for name in (row["id"], *(part["id"] for part in row["also"]))
    }


def version_ranges(versions: Mapping[str, Sequence[int]]) -> str:
    """Format API versions as ranges, for example "Fetch v4-12, v15; Produce v3"."""
    parts = []
    for api, numbers in versions.items():
        runs = [[number for _, number in run] for _, run in groupby(enumerate(numbers), lambda pair: pair[1] - pair[0])]
        parts.append(f"{api} " + ", ".join(f"v{run[0]}" + (f"-{run[-1]}" if run[1:] else "") for run in runs))
    return "; ".join(parts)


def cause_facts(report: Report, cause: Cause) -> list[tuple[str, str]]:
    """Return a cause's details as (label, value) pairs, for both the text report and the HTML report."""
    example, (target, reference) = cause["example"], names(report)
    facts = []
    if "history" in cause:
        seen = f"{', '.join(cause['cases'])} ({tallied(cause['anomalies'], 'time')})"
        return [("seen in", seen), *(("" if index else "history", line) for index, line in enumerate(cause["history"]))]
    if example["request"]:
        facts.append(
            ("request", f"{example['api']} v{example['version']}, {example['request'][:200]} ({example['case']})")
        )
    if example["path"]:
        facts.append(("field", example["path"]))
    facts += [(target, example["target"]), (reference, example["reference"])]
    if fields := [part["field"] for part in cause["also"] if not part["field"].endswith("rrorCode")]:
        facts.append(("also differs", ", ".join(dict.fromkeys(fields))))
    if cause["responses"]:
        seen = f"{tallied(cause['responses'], 'response')} in {tallied(len(cause['cases']), 'case')}"
        facts.append(("seen in", f"{seen}: {version_ranges(cause['versions'])}"))
    return facts


def cause_lines(report: Report, cause: Cause) -> Iterator[str]:
    yield f"[{cause['grade']}] {cause['summary']}"
    yield f"    {cause['effect']}"
    facts = cause_facts(report, cause)
    width = max(len("repeat it"), *(len(label) for label, _ in facts)) + 1
    for label, value in facts:
        head = f"    {label and label + ':':{width}} "
        yield from wrap(value, WIDTH, initial_indent=head, subsequent_indent=" " * (width + 5))
    yield f"    {'repeat it:':{width}} {cause['command']}"


def _cause_sections(report: Report) -> Iterator[str]:
    causes = report.get("causes")
    if not causes:
        return
    yield from (f"{report['grades'][grade]:5} {grade}: {meaning}" for grade, meaning in MEANINGS.items())
    yield ""
    for number, cause in enumerate(causes[:WORST], 1):
        first, *rest = cause_lines(report, cause)
        yield from (f"{number:2}. {first}", *rest, "")
    listed = causes[WORST : max(WORST + _MORE_CAUSES, report["grades"]["serious"])]
    yield from (f"{number:2}. [{one['grade']}] {one['summary']}" for number, one in enumerate(listed, WORST + 1))
    if len(causes) > WORST:
        yield f"--html and --json show all {len(causes)} causes in full."
        yield ""


def _baseline_lines(report: Report) -> Iterator[str]:
    if "baseline" not in report:
        return
    worse, causes = report["baseline"]["worse"], causes_by_id(report)
    yield f"Compared with the baseline: {len(worse)} worse, {tallied(len(report['baseline']['fixed']), 'cause')} fixed"
    yield from (f"  new: {line}" for line in new_in_baseline(report))
    for cause, changes in worse_by_cause(report).items():
        if cause in causes:
            first, *rest = cause_lines(report, causes[cause][1])
            yield from ("", f"  {first}", *rest)
        yield from (f"    worse in {change['case']}: {change['why']}" for change in changes[: 3 if cause else None])
    yield ""


def new_in_baseline(report: Report) -> list[str]:
    """Return a line for each result that the baseline cannot judge, such as a check that it did not run."""
    return [f"{row['case']} ({row['why']})" for row in report["baseline"].get("new", ())]


def check_result(report: Report, row: CheckRow) -> str:
    """Format the result of one load test for the report.

    The details in parentheses are the numbers of the problems found, or else why the test did not finish, or else how
    many records, transactions and commits it made.
    """
    numbers = {"record": row["records"], "transaction": row["transactions"], "commit": row["commits"]}
    counts = [tallied(number, noun) for noun, number in numbers.items() if number]
    details = [f"#{number}" for number in cause_numbers(report, row)] or ([row["reason"]] if row["reason"] else counts)
    return f"{row['result']} ({', '.join(details)})" if details else row["result"]


def durability(report: Report) -> str:
    """Return a sentence that says whether durability was tested by restarting the server under load."""
    if count := report["workload"]["restarted_brokers"]:
        return f"The command of --restart restarted {tallied(count, 'broker')} during this load."
    why = "the restart did not take place as it should" if report.get("restart") else "that needs --restart COMMAND"
    return f"Durability and leader changes were not tested: {why}."


def _workload_lines(report: Report) -> Iterator[str]:
    if "workload" not in report:
        return
    yield f"{'under load':22} {'guarantee':50} result"
    for row in report["workload"]["checks"]:
        head = f"{row['check']:22} {row['guarantee']:50} "
        yield from wrap(check_result(report, row), WIDTH, initial_indent=head, subsequent_indent=" " * len(head))
    yield from (durability(report), "")


def worse_by_cause(report: Report) -> dict[str, list[Change]]:
    """Group the regressions since the baseline report by the id of the problem that caused them.

    The first key is "", if any regressions have no such id. The ids follow, most severe problem first.
    """
    causes = causes_by_id(report)
    grouped: dict[str, list[Change]] = {}
    for change in sorted(report["baseline"]["worse"], key=lambda change: causes.get(change["cause"], (0,))[0]):
        grouped.setdefault(causes[change["cause"]][1]["id"] if change["cause"] else "", []).append(change)
    return grouped


def cause_numbers(report: Report, cell: HasCauses) -> list[int]:
    """Return the numbers under which the report lists the problems that affect `cell`, such as a feature's row."""
    causes = causes_by_id(report)
    return sorted({causes[cause][0] for cause in cell["causes"]})


def missing_apis(cell: Cell) -> list[str]:
    """Name the APIs that a cell lacks, with the needed versions if the server has only others."""
    needed = {api: range(low, high + 1) for api, (low, high) in cell.get("needed_versions", {}).items()}
    return [version_ranges({api: needed[api]}) if api in needed else api for api in cell["missing"]]


def _matrix_cell(report: Report, cell: Cell, *, is_brief: bool = False) -> str:
    numbers = cause_numbers(report, cell)
    details = missing_apis(cell) or [f"#{number}" for number in numbers]
    if is_brief:
        details = details[:1] if cell["missing"] else details[:2]
        return f"no {details[0]}" if cell["missing"] else f"{cell['verdict']} {' '.join(details)}".strip()
    return cell["verdict"] + (f" ({', '.join(details)})" if details else "")


def has_matrix(report: Report) -> bool:
    """Return whether to show the feature and client tables. A run with `--only` tests too little for them."""
    return "features" in report and not report.get("is_part")


def worst_grades(report: Report) -> dict[tuple[str, int], str]:
    """Return the worst severity found for each (API, version) in which the two servers' responses differ."""
    grades: dict[tuple[str, int], str] = {}
    for cause in (cause for row in report["by_case"] for cause in row.get("causes", {}).values()):
        for api, version, grade in cause["versions"]:
            grades[api, version] = min(grades.get((api, version), grade), grade, key=rank)
    return grades


def _matrix_lines(report: Report) -> Iterator[str]:
    if not has_matrix(report):
        return
    yield f"{'feature':38} {'KIPs':10} verdict"
    for row in report["features"]:
        yield f"{row['feature']:38} {', '.join(map(str, row['kips'])):10} {_matrix_cell(report, row)}"
    yield ""
    yield f"{'client':18}" + "".join(f" {use:29}" for use in USES).rstrip()
    for client in report["clients"]:
        cells = (_client_cell(report, client["uses"].get(use)) for use in USES)
        yield f"{client['client'] + ' ' + client['version']:18}" + "".join(f" {cell:29}" for cell in cells).rstrip()
    for line in client_notes(report):
        yield from wrap(line, WIDTH, initial_indent="  ", subsequent_indent="    ")
    yield ""


def _client_cell(report: Report, cell: UseCell | None) -> str:
    if cell is None:
        return "-"
    brief = _matrix_cell(report, cell, is_brief=True)
    return brief if cell["missing"] and "run" not in cell else f"{brief} ({evidence(cell)})"


def evidence(cell: UseCell) -> str:
    """Return a label for how a client library's result was obtained: "predicted", "ran", or e.g. "run failed"."""
    outcome = cell.get("run", {}).get("outcome", NOT_RUN)
    if outcome == PASSED and cell["verdict"] == WORKS:
        return "ran"
    return "predicted" if outcome == NOT_RUN else f"run {outcome}"


def client_notes(report: Report) -> Iterator[str]:
    """Yield the footnotes for the report's table of client libraries, such as why a library's test did not pass."""
    by_detail: dict[str, list[str]] = {}
    cells = [(row["client"], use, cell) for row in report["clients"] for use, cell in row["uses"].items()]
    for client, use, cell in cells:
        if detail := cell.get("run", {}).get("detail"):
            by_detail.setdefault(detail, []).append(f"{client}, {use}")
    for detail, places in by_detail.items():
        yield f"{'; '.join(places) if len(places) <= 4 else tallied(len(places), 'use')}: {detail}"
    if (is_accepted := report.get("accepts_old_librdkafka_scram")) is not None:
        result = (
            "can log in with SCRAM, unlike on Kafka 4" if is_accepted else "cannot log in with SCRAM, as on Kafka 4"
        )
        yield f"librdkafka before 2.6.1, and so kcat 1.7, {result}."
    if any(evidence(cell) == f"run {PASSED}" and cell["causes"] for _, _, cell in cells):
        yield "A client can be broken although its run passed: the run has no retries, failures or load."


def _text_lines(texts: Texts | None, *, is_detailed: bool) -> Iterator[str]:
    if not texts or not texts["messages"]:
        return
    for case, lines in texts["differences"].items() if is_detailed else ():
        yield f"{case}: error messages differ"
        yield from (f"  {line}" for line in lines)
        yield ""
    explained = sum(row["messages"] for row in texts["explained"])
    yield f"error messages {texts['messages']}: {texts['equal']} equal, {explained} explained, " \
          f"{texts['unexplained']} worded differently"  # fmt: skip


def by_api(report: Report) -> dict[str, dict[int, VersionRow]]:
    """Return the report's response counts as a nested dict: {API name: {version: counts}}."""
    rows: dict[str, dict[int, VersionRow]] = {}
    for row in report["api_versions"]:
        rows.setdefault(row["api"], {})[row["version"]] = row
    return rows


def _api_lines(report: Report) -> Iterator[str]:
    rows, grades = by_api(report), worst_grades(report)
    not_asked = {row["api"]: row["versions"] for row in report.get("not_asked", ())}
    absent = {row["api"]: row["versions"] for row in report.get("absent", ())}
    is_selection = any(report.get(key) for key in ("is_part", "short", "quick"))
    for api in sorted({*rows, *not_asked, *absent}):
        versions = rows.get(api, {})
        if not versions and (is_selection or api not in not_asked):
            continue
        marks = {
            version: _GRADE_MARKS.get(grades.get((api, version), ""), _MARKS[verdict(row)])
            for version, row in versions.items()
        }
        marks |= dict.fromkeys(not_asked.get(api, ()), ".") | dict.fromkeys(absent.get(api, ()), "-")
        equal = sum(row["equal"] for row in versions.values())
        answers = sum(map(response_count, versions.values()))
        shown = " ".join(f"{version}{mark}" for version, mark in sorted(marks.items()))
        yield f"{api:32} {answers:9} {equal:8}  {shown}"


def _suite_line(row: SuiteRow) -> str:
    name = f"{row['suite']} {row['version']}"
    if "target" not in row:
        return f"{name:32} did not run: {row.get('not_run', 'no reason given')}"
    ours, other = row["target"], row.get("against", _NO_TESTS)
    counts = f"{ours['passed']:8} {len(ours['failed']):8} {len(ours['skipped']):8} {len(row['lost']):6}"
    return f"{name:32} {counts}   {other['passed']}, {len(other['failed'])}"


def _random_lines(report: Report) -> Iterator[str]:
    search = report.get("random")
    if not search:
        return
    count = len(search["smallest"])
    yield f"random requests: {search['requests']} (seed {search['seed']}); {count} with different responses, reduced:"
    for row in search["smallest"]:
        yield f"  {row['api']} v{row['version']} {row['request']}"
        yield from (f"    {line.partition(chr(10))[0]}" for line in row["differences"])
    yield ""


def not_passed(row: SuiteRow) -> dict[str, list[str]]:
    """Return a suite's expected failures on the tested server, grouped by reason.

    compat/clients/allow_list.py reports an expected failure as a skip, with the text `reason [observed outcome]`. Tests
    that were also skipped on the reference are left out.
    """
    by_reason: dict[str, list[str]] = {}
    others = row.get("against", _NO_TESTS)["skipped"]
    for test, why in sorted(row.get("target", _NO_TESTS)["skipped"].items()):
        reason, bracket, _ = why.partition(" [")
        if bracket and test not in others:
            by_reason.setdefault(reason, []).append(test)
    return by_reason


def skips(report: Report) -> dict[str, list[str]]:
    """Return the steps, cases and suite tests that did not run, grouped by reason."""
    by_reason: dict[str, list[str]] = {}
    for row in report["by_case"]:
        for reason, count in row.get("skipped", {}).items():
            by_reason.setdefault(reason, []).append(f"{row['case']} ({count})")
        if row.get("cut"):
            by_reason.setdefault(row["cut"], []).append(
                f"{row['case']} ({'the rest' if response_count(row) else 'all'})"
            )
    for suite in report["suites"]:
        if suite.get("left_out"):
            by_reason.setdefault(suite["left_out"], []).append(f"suite {suite['suite']} (some tests)")
    return dict(sorted(by_reason.items()))


def not_counted(report: Report) -> dict[str, list[str]]:
    """Return the cases that have responses excluded from the score, grouped by the reason for the exclusion."""
    by_reason: dict[str, list[str]] = {}
    for row in report["by_case"]:
        for reason, count in row.get("not_counted", {}).items():
            by_reason.setdefault(reason, []).append(f"{row['case']} ({count})")
    return dict(sorted(by_reason.items()))


def _skip_lines(report: Report) -> Iterator[str]:
    sections = (
        (f"skipped: {tallied(report.get('skipped', 0), 'request')}, and the rest of some cases", skips(report)),
        (f"not counted: {tallied(report.get('not_counted', 0), 'response')}", not_counted(report)),
    )
    for title, by_reason in sections:
        if not by_reason:
            continue
        yield title
        if any("without the prefix" in reason for reason in by_reason):
            yield "  --disposable also sends the requests that the guard has stopped."
        for reason, parts in sorted(by_reason.items(), key=lambda item: -len(item[1]))[:_REASONS]:
            cases = ", ".join(parts) if len(parts) <= 2 else tallied(len(parts), "case")
            yield from wrap(f"{reason}: {cases}", WIDTH, initial_indent="  ", subsequent_indent="    ")
        if len(by_reason) > _REASONS:
            yield f"  --html and --json show {tallied(len(by_reason) - _REASONS, 'more reason')}."
        yield ""
    if live := report.get("needs_live_kafka"):
        yield from wrap(
            f"A live Kafka would compare more of {tallied(len(live), 'case')}; --html and --json list them.", WIDTH
        )
        yield ""
    if rows := report.get("not_repeated"):
        yield "seen in only one of two runs, and not counted"
        yield from (f"  {row['case']}: {row['summary']}" for row in rows[:_REASONS])
        yield ""


def _failure_lines(report: Report) -> Iterator[str]:
    for row in report["by_case"]:
        if row.get("differences") and not row.get("causes"):
            yield f"{row['case']}: {row['unexplained']} responses differ (tested server | reference)"
            yield from (f"  {line}" for line in row["differences"])
            yield ""
    for name, why in report["broken"].items():
        yield f"{name} failed: {why}"
    for suite in report["suites"]:
        for test, why in suite["lost"].items():
            yield f"suite {suite['suite']} lost {test}: {why}"
        for reason, tests in not_passed(suite).items():
            yield f"suite {suite['suite']}: {len(tests)} tests fail: {reason}"
