"""Renders the report of a run as one self-contained HTML page."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from html import escape

from compat.kit import matrix, text
from compat.kit.findings.grades import MEANINGS, Grade
from compat.kit.report import Cause, Cell, CheckRow, Report, UseCell
from compat.kit.text import by_api, not_passed, share, verdict
from klamm.system.humanize import tallied

_STYLE = """
:root { color-scheme: light dark; --text: #1d2125; --faint: #5d666e; --line: #dde1e5; --page: #fff; --panel: #f5f6f7;
  --bad: #fbd5d1; --odd: #ffeeba; --good: #d5efd8; }
@media (prefers-color-scheme: dark) { :root { --text: #e3e6e8; --faint: #a0a8b0; --line: #3a4046; --page: #16191c;
  --panel: #212529; --bad: #66261f; --odd: #574610; --good: #1e4a27; } }
* { box-sizing: border-box; }
body { font: 15px/1.5 system-ui, sans-serif; margin: 1.5em auto; max-width: 64em; padding: 0 1em; color: var(--text);
  background: var(--page); overflow-wrap: anywhere; }
h1 { font-size: 1.4em; margin-bottom: .2em; } h2 { font-size: 1.2em; margin-top: 2em; } a { color: inherit; }
h3 { font-size: 1em; margin: 0; } p { margin: .4em 0; } small, dt { color: var(--faint); }
nav a { margin-right: 1em; white-space: nowrap; } summary { cursor: pointer; padding: .3em 0; }
.tiles { display: grid; grid-template-columns: repeat(auto-fit, minmax(9em, 1fr)); gap: .6em; margin: 1em 0; }
.tiles div { padding: .5em .8em; border-radius: 6px; } .tiles b { display: block; font-size: 1.3em; }
.cause { border: 1px solid var(--line); border-radius: 6px; padding: .7em .9em; margin: .7em 0; }
.cause:target { outline: 2px solid var(--faint); }
dl { display: grid; grid-template-columns: 13em minmax(0, 1fr); gap: .1em 1em; margin: .5em 0; } dd { margin: 0; }
@media (max-width: 40em) { dl { display: block; } dd { margin-bottom: .3em; } table { font-size: .87em; } }
code { display: block; background: var(--panel); padding: .4em .6em; font-size: .85em; user-select: all; }
.scroll { overflow-x: auto; } table { border-collapse: collapse; width: 100%; overflow-wrap: break-word; }
td, th { padding: .25em .5em; text-align: left; vertical-align: top; border-bottom: 1px solid var(--line); }
td.n { text-align: right; font-variant-numeric: tabular-nums; } td.long { overflow-wrap: anywhere; min-width: 9em; }
.v, .grade { display: inline-block; padding: 0 .35em; margin: 1px; border-radius: 3px; font-size: .85em; }
.equal, .works { background: var(--good); } .explained, .unusual { background: var(--odd); }
.unexplained, .serious { background: var(--bad); } .none, .cosmetic { background: var(--panel); }
.absent { color: var(--faint); outline: 1px dashed var(--line); }
"""
_CLASSES = {matrix.WORKS: "works", matrix.DIFFERS: "unusual", matrix.BROKEN: "serious"}
_CHECK_CLASSES = {"passed": "works", "failed": "serious"}
_MARKS = {
    "equal": ("", "equal"),
    "explained": ("~", "documented difference"),
    "cosmetic": ("c", "cosmetic"),
    "unusual": ("u", "unusual"),
    "serious": ("!", "serious"),
    "unexplained": ("?", "different"),
    "none": (".", "not tested"),
    "absent": ("-", "not advertised"),
}
"""The symbol and label for each kind of result, so that the page is readable without colours."""


def page(report: Report) -> str:
    """Render the report as a complete HTML document."""
    title = escape("{} against {}".format(*text.names(report)))
    sections = {
        "Compared with the baseline": _baseline(report),
        "Worst causes": _worst(report),
        "Under load": _workload(report),
        "Features": _features(report),
        "Clients": _clients(report),
        "Client suites": _suites(report),
        "Other causes": _other_causes(report),
        "API versions": _apis(report),
        "Not compared": _not_compared(report),
        "Cases": _cases(report),
    }
    bodies = {name: body for name, parts in sections.items() if (body := "".join(parts))}
    links = " ".join(f'<a href="#{_anchor(name)}">{name}</a>' for name in bodies)
    content = "".join(f'<h2 id="{_anchor(name)}">{name}</h2>\n{body}' for name, body in bodies.items())
    return text.printable(
        '<!doctype html>\n<html lang="en"><head><meta charset="utf-8">'
        f'<meta name="viewport" content="width=device-width, initial-scale=1"><title>{title}</title>'
        f"<style>{_STYLE}</style></head><body>\n<h1>{title}</h1>\n{''.join(_head(report))}<nav>{links}</nav>\n"
        f"{content}</body></html>\n"
    )


def _anchor(name: str) -> str:
    return name.lower().replace(" ", "-")


def _head(report: Report) -> Iterator[str]:
    responses, cases = tallied(report["answers"], "response"), tallied(report["cases"], "case")
    yield f"<p>{share(report)} of {responses} are equal, in {cases}."
    if report["explained"]:
        yield f" {report['explained']:,} differ for a documented reason."
    yield "</p>\n"
    yield from (f"<p>{escape(line)}</p>\n" for line in text.topic_settings(report))
    for name, why in report["broken"].items():
        yield f'<p class="serious">{escape(name)} failed: {escape(why)}</p>\n'
    if "grades" in report:
        yield '<div class="tiles">'
        for grade, count in report["grades"].items():
            shown = tallied(count, f"{grade} cause")
            yield f'<div class="{grade if count else "works"}"><b>{shown}</b>{MEANINGS[Grade(grade)]}</div>'
        yield "</div>\n"


def _table(head: Sequence[str], rows: Iterable[str]) -> str:
    names = "".join(f"<th>{escape(name)}</th>" for name in head)
    return f'<div class="scroll"><table><tr>{names}</tr>\n{"".join(f"<tr>{row}</tr>" for row in rows)}</table></div>\n'


def _cause_details(report: Report, cause: Cause) -> str:
    facts = text.cause_facts(report, cause)
    if cause["other_requests"]:
        facts.append(("other requests", "; ".join(cause["other_requests"])))
    rows = "".join(f"<dt>{escape(label)}</dt><dd>{escape(value)}</dd>" for label, value in facts)
    return f"<p>{escape(cause['effect'])}</p><dl>{rows}</dl><code>{escape(cause['command'])}</code>"


def _cause_title(number: int, cause: Cause) -> str:
    return f'{number}. <span class="grade {cause["grade"]}">{cause["grade"]}</span> {escape(cause["summary"])}'


def _worst(report: Report) -> Iterator[str]:
    for number, cause in enumerate(report.get("causes", ())[: text.WORST], 1):
        title = _cause_title(number, cause)
        yield f'<div class="cause" id="cause-{number}"><h3>{title}</h3>{_cause_details(report, cause)}</div>\n'


def _other_causes(report: Report) -> Iterator[str]:
    for number, cause in enumerate(report.get("causes", ())[text.WORST :], text.WORST + 1):
        details = f'<div class="cause" id="cause-{number}">{_cause_details(report, cause)}</div>'
        yield f"<details><summary>{_cause_title(number, cause)}</summary>{details}</details>\n"


def _links(numbers: Iterable[int]) -> str:
    return " ".join(f'<a href="#cause-{number}">#{number}</a>' for number in numbers)


def _baseline(report: Report) -> Iterator[str]:
    if "baseline" not in report:
        return
    causes, changes = text.causes_by_id(report), report["baseline"]
    yield f"<p>{len(changes['worse'])} worse, {tallied(len(changes['fixed']), 'cause')} fixed.</p>\n"
    if new := text.new_in_baseline(report):
        yield f"<p>New since the baseline: {escape('; '.join(new))}</p>\n"
    for cause, rows in text.worse_by_cause(report).items():
        if cause:
            yield f"<p>{_links([causes[cause][0]])} {escape(causes[cause][1]['summary'])}</p>"
        yield "<ul>" + "".join(f"<li>{escape(row['case'])}: {escape(row['why'])}</li>" for row in rows) + "</ul>\n"


def _check_result(report: Report, row: CheckRow) -> str:
    links = _links(text.cause_numbers(report, row))
    return f"{row['result']} {links}" if links else escape(text.check_result(report, row))


def _workload(report: Report) -> Iterator[str]:
    if "workload" in report:
        rows = (
            f"<td>{escape(row['check'])}</td><td>{escape(row['guarantee'])}</td>"
            f'<td class="long {_CHECK_CLASSES.get(row["result"], "none")}">'
            f"{_check_result(report, row)}</td>"
            for row in report["workload"]["checks"]
        )
        yield _table(("check", "guarantee", "result"), rows) + f"<p>{text.durability(report)}</p>"


def _use_cell(report: Report, cell: UseCell | None) -> str:
    if cell is None:
        return "<td><small>not in this client</small></td>"
    return _verdict_cell(report, cell, text.evidence(cell))


def _verdict_cell(report: Report, cell: Cell, evidence: str = "") -> str:
    details = f"<br><small>{escape(', '.join(text.missing_apis(cell)))}</small>" if cell["missing"] else ""
    details += f"<br><small>{evidence}</small>" if evidence else ""
    links = _links(text.cause_numbers(report, cell))
    return f'<td class="{_CLASSES.get(cell["verdict"], "none")}">{cell["verdict"]} {links}{details}</td>'


def _features(report: Report) -> Iterator[str]:
    if text.has_matrix(report):
        rows = (
            f"<td>{row['feature']}</td><td>{', '.join(map(str, row['kips']))}</td>{_verdict_cell(report, row)}"
            for row in report["features"]
        )
        yield _table(("feature", "KIPs", "verdict"), rows)


def _clients(report: Report) -> Iterator[str]:
    if text.has_matrix(report):
        yield "<p>Each cell says whether the real library ran, or the verdict is only predicted.</p>"
        rows = (
            f"<td>{row['client']} {row['version']}</td>"
            + "".join(_use_cell(report, row["uses"].get(use)) for use in matrix.USES)
            for row in report["clients"]
        )
        yield _table(("client", *matrix.USES), rows)
        yield from (f"<p>{escape(note)}</p>" for note in text.client_notes(report))


def _numbers(*counts: int) -> str:
    return "".join(f'<td class="n">{count:,}</td>' for count in counts)


def _apis(report: Report) -> Iterator[str]:
    by_name, grades = by_api(report), text.worst_grades(report)
    marks = {
        api: {version: grades.get((api, version)) or verdict(row) for version, row in rows.items()}
        for api, rows in by_name.items()
    }
    for entries, mark in ((report.get("not_asked", []), "none"), (report.get("absent", []), "absent")):
        for entry in entries:
            marks.setdefault(entry["api"], {}).update(dict.fromkeys(entry["versions"], mark))
    rows = []
    for api in sorted(by_name if report.get("is_part") else marks):
        counts = by_name.get(api, {}).values()
        equal = sum(row["equal"] for row in counts)
        answers = equal + sum(row["explained"] + row["unexplained"] for row in counts)
        cells = "".join(
            f'<span class="v {mark}" title="{_MARKS[mark][1]}">{version}{_MARKS[mark][0]}</span>'
            for version, mark in sorted(marks[api].items())
        )
        rows.append(f'<td class="long">{escape(api)}</td>{_numbers(answers, equal)}<td>{cells}</td>')
    if rows:
        used = {mark for by_version in marks.values() for mark in by_version.values()}
        legend = (
            f'<span class="v {mark}">{sign} {name}</span>' for mark, (sign, name) in _MARKS.items() if mark in used
        )
        yield f"<p>Each version shows its worst result: {' '.join(legend)}</p>"
        yield _table(("API", "responses", "equal", "versions"), rows)


def _suites(report: Report) -> Iterator[str]:
    rows = []
    for row in report["suites"]:
        name = f"<td>{escape(row['suite'])} {escape(row['version'])}</td>"
        if "target" not in row:
            rows.append(f'{name}<td colspan="5">did not run: {escape(row.get("not_run", ""))}</td>')
            continue
        ours, other = row["target"], row.get("against")
        lost = [f"lost {test}: {why}" for test, why in row["lost"].items()]
        later = [f"{reason}: {', '.join(tests)}" for reason, tests in not_passed(row).items()]
        reference = f"{other['passed']} passed, {len(other['failed'])} failed" if other else "did not run"
        counts = _numbers(ours["passed"], len(ours["failed"]), len(ours["skipped"]))
        rows.append(f'{name}{counts}<td>{reference}</td><td class="long">{escape("; ".join([*lost, *later]))}</td>')
    if rows:
        yield _table(("suite", "passed", "failed", "skipped", "on the reference", "failures"), rows)


def _not_compared(report: Report) -> Iterator[str]:
    allowed = {reason: [tallied(count, "response")] for reason, count in report.get("allowed", {}).items()}
    once = {row["summary"]: [row["command"]] for row in report.get("not_repeated", ())}
    live = {"the recorded requests do not suit this server": cases} if (cases := report.get("needs_live_kafka")) else {}
    for title, column, by_reason in (
        ("Cases of which a live Kafka would compare more", "cases", live),
        ("Requests that were not sent, or not compared", "cases (requests)", text.skips(report)),
        ("Responses that do not count", "cases (responses)", text.not_counted(report)),
        ("Differences that a correct server may have, which count as equal", "count", allowed),
        ("Differences that appeared in only one of two runs", "command", once),
    ):
        rows = [
            f'<td class="long">{escape(reason)}</td><td class="long">{escape(", ".join(parts))}</td>'
            for reason, parts in by_reason.items()
        ]
        if rows:
            yield f"<details><summary>{title}</summary>{_table(('reason', column), rows)}</details>\n"


def _cases(report: Report) -> Iterator[str]:
    causes, rows = text.causes_by_id(report), []
    for row in report["by_case"]:
        notes = [f"known difference {number}" for number in row["known"]]
        notes += filter(None, [row.get("cut"), *(() if row.get("causes") else row.get("differences", ()))])
        links = _links(sorted({causes[cause][0] for cause in row.get("causes", ())}))
        counts = _numbers(row["equal"], row["explained"] + row["unexplained"])
        rows.append(
            f'<td class="long">{escape(row["case"])}</td>{counts}'
            f'<td class="long">{links} {escape("; ".join(notes))}</td>'
        )
    if rows:
        table = _table(("case", "equal", "different", "causes and notes"), rows)
        yield f"<details><summary>{tallied(len(rows), 'case')}</summary>{table}</details>\n"
