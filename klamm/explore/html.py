"""Formats the summary of an exploration as one HTML page, with a diagram of each finding. It needs no script."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from html import escape
from itertools import groupby
from typing import Final

from klamm.explore.phrases import record_text
from klamm.explore.summary import FindingJson, RunJson, StepJson, Summary
from klamm.explore.text import grouped_gaps, headline, remarks, totals
from klamm.explore.verdicts import Verdict
from klamm.system.humanize import counted

_TITLES: Final = {"input": "Input", "application": "Application", "dependency": "Dependencies", "output": "Output"}
"""The lanes, from left to right."""
_BEFORE: Final = 4
_AFTER: Final = 2
"""How many steps around the fault and the decisive one are shown at first."""
_HEAD: Final = """<!doctype html>
<html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width, initial-scale=1">
<title>klamm explore</title>
<style>
:root { color-scheme: light dark; font: 16px/1.5 system-ui, sans-serif; --line: #8886; --time: 4.4rem;
  --faint: light-dark(#666, #aaa); --red: light-dark(#b71c1c, #ff8a80); --amber: light-dark(#855800, #e3b341) }
body { max-width: 68rem; margin: 1rem auto; padding: 0 1rem; overflow-wrap: anywhere }
h1 { font-size: 1.5rem; margin: 0 }
h2 { font-size: 1.15rem; margin: 1.5rem 0 .25rem }
h3 { font-size: 1rem; margin: 1rem 0 .25rem }
p, dl { margin: .5rem 0 }
dt { font-weight: 600 }
dd { margin: 0 0 .5rem 1rem }
a { color: inherit }
pre { white-space: pre-wrap; background: #8882; padding: .5rem; margin: 0; font-size: .82rem; max-height: 16rem;
  overflow-y: auto }
td { padding: .15rem .75rem .15rem 0; vertical-align: top; font-size: .9rem }
td:nth-child(-n+2) { white-space: nowrap }
summary, label { cursor: pointer }
.verdict { padding: 0 .4rem; border-radius: .3rem; background: #8883; font-weight: 600 }
.verdict.failure { background: #c62828; color: white }
.finding { border-top: 1px solid var(--line); padding: .75rem 0 }
.finding > summary { font-size: 1.15rem; font-weight: 600 }
.finding > p { scroll-margin-top: 3rem }
.diagram { margin: .5rem 0 1rem; font-size: .82rem; line-height: 1.3 }
.row { display: grid; grid-template-columns: var(--time) repeat(var(--halves), minmax(0, 1fr)) }
.row > * { grid-row: 1 }
.row > i { grid-row: 1/3; border-left: 1px solid var(--line) }
.row > time { color: var(--faint); font-variant-numeric: tabular-nums; align-self: center; padding-left: .25rem }
.row > div { margin: .25rem 0; padding: .1rem .4rem; text-align: center; position: relative }
.lanes { position: sticky; top: 0; z-index: 1; background: Canvas }
.lanes > b { text-align: center; padding: .3rem 0; margin: 0 2%; background: #8882; border-radius: .3rem }
.lanes small { display: block; font-weight: 400; color: var(--faint) }
.box { background: Canvas; border: 1px solid var(--line); border-radius: .3rem }
.left, .right { border-bottom: 2px solid currentcolor }
.left::after, .right::after { content: ""; position: absolute; bottom: -6px; border: 5px solid transparent }
.left::after { left: -5px; border-right: 9px solid currentcolor }
.right::after { right: -5px; border-left: 9px solid currentcolor }
.fault > div { color: var(--amber); border-color: currentcolor; font-weight: 600 }
.decisive { background: #d332; border-radius: .3rem }
.decisive > div { color: var(--red); border-color: currentcolor; font-weight: 600 }
.decisive > strong { grid-area: 2/2/3/-1; margin: .25rem 0 .4rem; padding: .2rem .6rem; justify-self: center;
  border-radius: .3rem; background: #c62828; color: white; font-size: .9rem }
.skipped > label { grid-column: 2/-1; justify-self: center; margin: .2rem; padding: 0 .5rem; background: Canvas;
  color: var(--faint); text-decoration: underline dotted }
.routine > div { color: var(--faint) }
.minor, :checked ~ .diagram .skipped { display: none }
:checked ~ .diagram .minor { display: grid }
@media (max-width: 40rem) {
  :root { --time: 0rem }
  body { padding: 0 .5rem }
  time { display: none }
  .diagram { font-size: .7rem }
  .row > div { padding: .1rem }
  tr { display: block; margin-bottom: .5rem }
  td:nth-child(-n+2) { display: inline; white-space: normal }
  td:nth-child(3) { display: block }
}
</style>
<h1>klamm explore</h1>"""


def page(summary: Summary) -> str:
    findings = summary["findings"]
    parts = [_HEAD, *(f"<p>{escape(text)}</p>" for text in (headline(summary), *remarks(summary)))]
    parts += [f"<h2>{escape(totals(summary))}</h2>", *_overview(summary)]
    parts.append(f"<h2>Tested</h2><p>{escape(summary['tested'])}</p>")
    if gaps := grouped_gaps(summary):
        parts.append("<h2>Not tested</h2><dl>")
        parts += [*(f"<dt>{escape(subjects)}<dd>{escape(text)}" for subjects, text in gaps), "</dl>"]
    if findings:
        parts.append("<h2>Findings</h2>")
    topics = {"input": ", ".join(summary["inputs"]), "output": ", ".join(summary["outputs"])}
    for number, finding in enumerate(findings):
        parts += _section(number, finding, topics)
    return "\n".join([*parts, "</html>\n"])


def _overview(summary: Summary) -> Iterator[str]:
    """Yield the table of the findings, and the folded one of the other runs."""
    yield "<table>"
    for number, each in enumerate(summary["findings"]):
        link = f"<a href=#finding-{number}>{escape(each['fault'])}</a>"
        yield f"<tr><td>{_badge(each)}<td>{link}<td>{escape(each['effect'])}"
    yield "</table>"
    found = {(each["verdict"], each["fault"]) for each in summary["findings"]}
    if others := [each for each in summary["runs"] if (each["verdict"], each["fault"]) not in found]:
        yield f"<details><summary>{counted(len(others), 'run')} without a finding</summary><table>"
        yield from (f"<tr><td>{_badge(run)}<td>{escape(run['fault'])}<td>{escape(run['effect'])}" for run in others)
        yield "</table></details>"


def _badge(run: RunJson) -> str:
    text = f"{run['verdict']} (accepted)" if run.get("is_accepted") else run["verdict"]
    classes = "verdict failure" if run.get("is_failure") else "verdict"
    return f'<span class="{classes}">{escape(text)}</span>'


def _section(number: int, finding: FindingJson, topics: Mapping[str, str]) -> Iterator[str]:
    is_open = finding["is_failure"] or number == 0
    yield "<details class=finding open>" if is_open else "<details class=finding>"
    yield f"<summary>{_badge(finding)} {escape(finding['fault'])}</summary>"
    # A browser opens the details when a link leads into them.
    yield f"<p id=finding-{number}>{escape(finding['action'])} {escape(finding['effect'])}</p>"
    label = "<b>Fix:</b> " if finding.get("is_cause_known") else ""
    yield f"<p>{label}{escape(finding['advice'])}</p>"
    switch = f"all-{number}"
    steps = finding["timeline"]
    yield f"<input type=checkbox id={switch}> <label for={switch}>Show all {len(steps)} events</label>"
    yield from _diagram(steps, topics, switch)
    are_written = finding["verdict"] in (Verdict.DUPLICATED, Verdict.READ_ABORTED, Verdict.REORDERED)
    for title, lines in (
        ("Affected records" if are_written else "Expected records", [*map(record_text, finding["records"])]),
        ("Last output", finding["output"]),
        ("Replay", [finding["replay"]]),
    ):
        if text := "\n".join(lines):
            yield f"<h3>{title}</h3><pre>{escape(text)}</pre>"
    yield "</details>"


def _diagram(steps: Sequence[StepJson], topics: Mapping[str, str], switch: str) -> Iterator[str]:
    """Yield a sequence diagram. Each lane is two columns of a grid, and its line runs between them.

    `switch` is the id of the checkbox that shows all steps.
    """
    used = {"application", *(step["lane"] for step in steps)}
    middles = {lane: 3 + 2 * index for index, lane in enumerate(each for each in _TITLES if each in used)}
    lines = "".join(f'<i style="grid-column:{middle}"></i>' for middle in middles.values())
    yield f'<div class=diagram style="--halves:{2 * len(middles)}"><div class="row lanes">'
    for lane, middle in middles.items():
        title = f"{_TITLES[lane]}<small>{escape(topics.get(lane, ''))}</small>"
        yield f'<b style="grid-column:{middle - 1}/{middle + 1}">{title}</b>'
    yield "</div>"
    for is_shown, group in groupby(range(len(steps)), _important(steps).__contains__):
        chosen = [steps[index] for index in group]
        yield from (_row(step, middles, lines, is_shown=is_shown) for step in chosen)
        if not is_shown and not all(step["is_routine"] for step in chosen):
            text = counted(len(chosen), "more event")
            yield f'<div class="row skipped">{lines}<label for={switch}>{text}</label></div>'
    yield "</div>"


def _important(steps: Sequence[StepJson]) -> set[int]:
    """Return the indexes of the faults, of the decisive step, and of the steps around these that are not routine.

    A fault that repeats, such as each exit of a crash loop, counts only the first time.
    """
    usual = [index for index, step in enumerate(steps) if step["decisive"] or not step["is_routine"]]
    faults = {steps[index]["text"]: at for at, index in reversed([*enumerate(usual)]) if steps[index]["is_fault"]}
    marked = [*faults.values(), *(at for at, index in enumerate(usual) if steps[index]["decisive"])]
    shown = {at for each in marked for at in range(each - _BEFORE, each + _AFTER + 1)}
    # One hidden step would take as much room as the line that stands for it.
    alone = {at for at in range(len(usual)) if (at == 0 or at - 1 in shown) and at + 1 in shown}
    return {index for at, index in enumerate(usual) if at in shown or at in alone or not marked}


def _row(step: StepJson, middles: Mapping[str, int], lines: str, *, is_shown: bool) -> str:
    own = middles[step["lane"]]
    application = middles["application"]
    shape = "box"
    columns = f"{own - 1}/{own + 1}"
    text = step["text"]
    if step["direction"]:
        shape = "right" if (own > application) == (step["direction"] == "to") else "left"
        columns = f"{min(own, application)}/{max(own, application)}"
        text = text.removeprefix("the application ")
    flags = {
        "fault": step["is_fault"],
        "decisive": step["decisive"],
        "routine": step["is_routine"],
        "minor": not is_shown,
    }
    classes = " ".join(["row", *(name for name, is_set in flags.items() if is_set)])
    reason = f"<strong>{escape(step['decisive'])}</strong>" if step["decisive"] else ""
    content = f'<div class={shape} style="grid-column:{columns}">{escape(text)}</div>{reason}'
    return f'<div class="{classes}"><time>{step["seconds"]:.3f} s</time>{lines}{content}</div>'
