"""Formats the summary of an exploration as one HTML page, with each finding's timeline."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from html import escape
from typing import Any, Final

from klamm.explore.findings import Outcome, Step, record_text
from klamm.explore.summary import findings_in
from klamm.explore.text import headline, remarks, totals

_HEAD: Final = """<!doctype html>
<html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width, initial-scale=1">
<title>klamm explore</title>
<style>
:root { color-scheme: light dark; font: 16px/1.5 system-ui, sans-serif }
body { max-width: 60rem; margin: 1rem auto; padding: 0 1rem; overflow-wrap: anywhere }
section { border-left: 4px solid #888; padding: 0 0 .5rem 1rem; margin: 1.5rem 0 }
section.failure { border-color: #d33 }
h2 { font-size: 1.15rem; margin: 0 }
pre { white-space: pre-wrap; background: #8882; padding: .5rem; font-size: .85rem }
td, th { padding: .1rem .75rem .1rem 0; text-align: left; vertical-align: top; font-size: .9rem }
td:first-child { white-space: nowrap; font-variant-numeric: tabular-nums }
tr.fault { background: #e904; font-weight: 600 }
summary { cursor: pointer }
</style>
<h1>klamm explore</h1>"""


def page(summary: Mapping[str, Any], outcomes: Sequence[Outcome]) -> str:
    """Format the summary of these outcomes."""
    parts = [_HEAD, *(f"<p>{escape(text)}</p>" for text in (headline(summary), totals(summary), *remarks(summary)))]
    for finding, outcome in zip(summary["findings"], findings_in(outcomes), strict=True):
        parts += _section(finding, outcome.timeline)
    parts.append("<h2>All runs</h2><table><tr><th>Verdict<th>Fault<th>What happened")
    parts += [
        "<tr>" + "".join(f"<td>{escape(run[key])}" for key in ("verdict", "fault", "effect")) for run in summary["runs"]
    ]
    return "\n".join([*parts, "</table></html>\n"])


def _section(finding: Mapping[str, Any], timeline: Sequence[Step]) -> Iterator[str]:
    title = f"{finding['verdict']} {finding['fault']}{' (accepted)' * finding['is_accepted']}"
    yield f"<section class={'failure' if finding['is_failure'] else 'note'}><h2>{escape(title)}</h2>"
    yield f"<p>{escape(finding['action'])} {escape(finding['effect'])}</p>"
    for lines in ([record_text(record) for record in finding["records"]], finding["output"]):
        if text := "\n".join(lines):
            yield f"<pre>{escape(text)}</pre>"
    yield f"<p><b>Fix:</b> {escape(finding['advice'])}</p><pre>{escape(finding['replay'])}</pre>"
    yield "<details><summary>Timeline</summary><table>"
    for step in timeline:
        yield f"<tr{' class=fault' * step.is_fault}><td>{step.seconds:.3f} s<td>{escape(step.text)}"
    yield "</table></details></section>"
