"""Formats the summary of an exploration as one HTML page, with a diagram of each finding."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from html import escape
from itertools import groupby
from typing import Any, Final

from klamm.explore.findings import record_text
from klamm.explore.text import grouped_gaps, headline, remarks, totals

_LANES: Final = ("input", "application", "dependency", "output")
_TITLES: Final = {"input": "Input", "application": "Application", "dependency": "Dependencies", "output": "Output"}
_BEFORE, _AFTER = 4, 3
"""How many steps around the fault and the decisive one are shown at first."""
_HEAD: Final = """<!doctype html>
<html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width, initial-scale=1">
<title>klamm explore</title>
<style>
:root { color-scheme: light dark; font: 16px/1.5 system-ui, sans-serif; --line: #8886; --ink: #888;
  --red: light-dark(#c62828, #ff7b72); --amber: light-dark(#9a6700, #e3b341) }
body { max-width: 68rem; margin: 1rem auto; padding: 0 1rem; overflow-wrap: anywhere }
h2 { font-size: 1.15rem; margin: 1.5rem 0 .25rem }
a { color: inherit }
pre { white-space: pre-wrap; background: #8882; padding: .5rem; font-size: .85rem }
td, th { padding: .1rem .75rem .1rem 0; text-align: left; vertical-align: top; font-size: .9rem }
td:nth-child(-n+2) { white-space: nowrap }
summary { cursor: pointer }
tr.failure, .finding.failure > summary { color: var(--red) }
.finding { border-top: 1px solid var(--line); padding: .5rem 0 }
.finding > summary { font-size: 1.15rem; font-weight: 600 }
.scroll { overflow-x: auto }
.diagram { min-width: 40rem; font-size: .82rem; line-height: 1.3 }
.row { display: grid; grid-template-columns: 4.2rem repeat(var(--halves), 1fr) }
.row > * { grid-row: 1 }
.row > i { border-left: 1px solid var(--line) }
.row > time { color: var(--ink); font-variant-numeric: tabular-nums; align-self: center }
.row > b { text-align: center; padding: .3rem; margin: 0 .5rem; background: #8882; border-radius: .3rem }
.row > div { margin: .25rem 0; padding: .1rem .5rem; text-align: center; position: relative }
.box { background: Canvas; border: 1px solid var(--line); border-radius: .3rem }
.left, .right { border-bottom: 2px solid currentcolor }
.left::after, .right::after { content: ""; position: absolute; bottom: -6px; border: 5px solid transparent }
.left::after { left: -5px; border-right: 9px solid currentcolor }
.right::after { right: -5px; border-left: 9px solid currentcolor }
.fault > div { color: var(--amber); border-color: currentcolor; font-weight: 600 }
.decisive { background: #d332 }
.decisive > div { color: var(--red); border-color: currentcolor; font-weight: 600 }
.row small { display: block; font-size: 1em; font-weight: 400 }
.skipped > div { color: var(--ink) }
.minor, :checked ~ .scroll .skipped { display: none }
:checked ~ .scroll .minor { display: grid }
</style>
<h1>klamm explore</h1>"""


def page(summary: Mapping[str, Any]) -> str:
    findings = summary["findings"]
    parts = [_HEAD, *(f"<p>{escape(text)}</p>" for text in (headline(summary), *remarks(summary)))]
    parts += [f"<p><b>{escape(totals(summary))}</b></p>", *_overview(summary)]
    parts.append(f"<h2>Tested</h2><p>{escape(summary['tested'])}</p>")
    if gaps := grouped_gaps(summary):
        parts.append("<h2>Not tested</h2><dl>")
        parts += [*(f"<dt>{escape(subjects)}<dd>{escape(text)}" for subjects, text in gaps), "</dl>"]
    parts.append("<h2>Findings</h2>" * bool(findings))
    for number, finding in enumerate(findings):
        parts += _section(number, finding)
    return "\n".join([*parts, "</html>\n"])


def _overview(summary: Mapping[str, Any]) -> Iterator[str]:
    """Yield the table of the findings, and the folded one of the other runs."""
    found = {each["fault"] for each in summary["findings"]}
    yield "<table>"
    for number, each in enumerate(summary["findings"]):
        link = f"<a href=#finding-{number}>{escape(each['fault'])}</a>"
        yield f"<tr{' class=failure' * each['is_failure']}><td>{each['verdict']}<td>{link}<td>{escape(each['effect'])}"
    yield "</table><details><summary>The other runs</summary><table>"
    for run in (each for each in summary["runs"] if each["fault"] not in found):
        yield "<tr>" + "".join(f"<td>{escape(run[key])}" for key in ("verdict", "fault", "effect"))
    yield "</table></details>"


def _section(number: int, finding: Mapping[str, Any]) -> Iterator[str]:
    title = f"{finding['verdict']} {finding['fault']}{' (accepted)' * finding['is_accepted']}"
    attributes = 'class="finding failure" open' if finding["is_failure"] else "class=finding"
    # A browser opens the details when a link leads into them.
    yield f"<details {attributes}><summary>{escape(title)}</summary>"
    yield f"<p id=finding-{number}>{escape(finding['action'])} {escape(finding['effect'])}</p>"
    if records := "\n".join(map(record_text, finding["records"])):
        yield f"<pre>{escape(records)}</pre>"
    yield f"<input type=checkbox id=all-{number}> <label for=all-{number}>Show all events</label>"
    yield from _diagram(finding["timeline"])
    if output := "\n".join(finding["output"]):
        yield f"<p><b>The last output:</b></p><pre>{escape(output)}</pre>"
    yield f"<p><b>Fix:</b> {escape(finding['advice'])}</p><pre>{escape(finding['replay'])}</pre></details>"


def _diagram(steps: Sequence[Mapping[str, Any]]) -> Iterator[str]:
    """Yield a sequence diagram. Each lane is two columns of a grid, and its line runs between them."""
    lanes = [lane for lane in _LANES if lane != "dependency" or any(step["lane"] == lane for step in steps)]
    middles = {lane: 3 + 2 * index for index, lane in enumerate(lanes)}
    lines = "".join(f'<i style="grid-column:{middle}"></i>' for middle in middles.values())
    yield f'<div class=scroll><div class=diagram style="--halves:{2 * len(lanes)}"><div class=row>'
    yield "".join(f'<b style="grid-column:{at - 1}/{at + 1}">{_TITLES[lane]}</b>' for lane, at in middles.items())
    yield "</div>"
    shown = _important(steps)
    for is_shown, group in groupby(range(len(steps)), shown.__contains__):
        chosen = [steps[index] for index in group]
        yield from (_row(step, middles, lines, is_shown=is_shown) for step in chosen)
        if not is_shown and (count := sum(not step["is_routine"] for step in chosen)):
            text = f"{count} more event{'s' * (count > 1)}"
            yield f'<div class="row skipped">{lines}<div style="grid-column:2/-1">{text}</div></div>'
    yield "</div></div>"


def _important(steps: Sequence[Mapping[str, Any]]) -> set[int]:
    """Return the indexes of the faults, of the decisive step, and of the steps around these that are not routine."""
    usual = [index for index, step in enumerate(steps) if not step["is_routine"]]
    marked = [at for at, index in enumerate(usual) if steps[index]["is_fault"] or steps[index]["decisive"]]
    return {index for at in marked for index in usual[max(at - _BEFORE, 0) : at + _AFTER + 1]} or {*usual}


def _row(step: Mapping[str, Any], middles: Mapping[str, int], lines: str, *, is_shown: bool) -> str:
    own, application = middles[step["lane"]], middles["application"]
    shape, columns, text = "box", f"{own - 1}/{own + 1}", step["text"]
    if step["direction"]:
        shape = "right" if (own > application) == (step["direction"] == "to") else "left"
        columns, text = f"{min(own, application)}/{max(own, application)}", text.removeprefix("the application ")
    flags = {"fault": step["is_fault"], "decisive": step["decisive"], "minor": not is_shown}
    classes = " ".join(["row", *(name for name, is_set in flags.items() if is_set)])
    reason = f"<small>{escape(step['decisive'])}</small>" * bool(step["decisive"])
    content = f'<div class={shape} style="grid-column:{columns}">{escape(text)}{reason}</div>'
    return f'<div class="{classes}"><time>{step["seconds"]:.3f} s</time>{lines}{content}</div>'
