"""Formats the summary of an exploration for a terminal."""

from __future__ import annotations

import re
import textwrap
from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Any, Final

from klamm.explore.findings import record_text
from klamm.explore.outputs import ROWS
from klamm.explore.verdicts import FINDINGS, Verdict

_WIDTH: Final = 100
_RECORDS_SHOWN: Final = 3
_ERROR: Final = re.compile("error|exception|panic|fatal", re.IGNORECASE)


def report(summary: Mapping[str, Any], *, has_timelines: bool, option: str = "--replay") -> str:
    """Explain the failures in full, and list the other findings in one line each, unless `has_timelines` is set."""
    lines = [headline(summary), *(line for note in remarks(summary) for line in _wrapped(note, ""))]
    explained = [each for each in summary["findings"] if each["is_failure"] or has_timelines]
    for finding in explained:
        lines += ["", *_explanation(finding)]
        if has_timelines:
            lines += _timeline(finding)
    if has_timelines:
        for run in (each for each in summary["runs"] if each["verdict"] not in FINDINGS):
            lines += ["", f"{run['verdict']} {run['fault']}", *_wrapped(run["effect"], "  "), *_timeline(run)]
    elif brief := [each for each in summary["findings"] if each not in explained]:
        lines += ["", f"Notes ({option} FAULT explains one):"]
        for finding in brief:
            lines += [f"  {_title(finding)}"]
            lines += _last_error(finding) if finding["verdict"] == Verdict.CRASHED else ()
    lines += ["", *_wrapped(f"Tested: {summary['tested']}", "")]
    for subjects, explanation in grouped_gaps(summary):
        lines += [*_wrapped(f"Not tested: {subjects}", ""), *_wrapped(explanation, "  ")]
    return "".join(f"{_printable(line)}\n" for line in [*lines, "", totals(summary)])


def grouped_gaps(summary: Mapping[str, Any]) -> list[tuple[str, str]]:
    """Return the gaps that have the same reason together, each group with its reason and remedy."""
    groups: dict[str, list[str]] = {}
    for gap in summary["gaps"]:
        subject = f"{gap['subject']}{' (accepted)' * gap['is_accepted']}"
        groups.setdefault(f"{gap['reason']} {gap['remedy']}", []).append(subject)
    return [(", ".join(subjects), explanation) for explanation, subjects in groups.items()]


def _timeline(run: Mapping[str, Any]) -> Iterator[str]:
    for step in run.get("timeline", ()):
        yield f"  {step['seconds']:7.3f} s  {step['text']}"
        if step["decisive"]:
            yield f"             ^ {step['decisive']}"


def _last_error(finding: Mapping[str, Any]) -> list[str]:
    errors = [line for line in finding["output"] if _ERROR.search(line)]
    return [f"    | {line[:200]}" for line in (errors or finding["output"])[-1:]]


def headline(summary: Mapping[str, Any]) -> str:
    reads, writes = (", ".join(summary[key]).replace(f", {ROWS}", f" and {ROWS}") for key in ("inputs", "outputs"))
    return f"The application reads {reads or 'no topic'}{writes and ', and klamm compares its output in '}{writes}."


def remarks(summary: Mapping[str, Any]) -> list[str]:
    notes = [note for note in summary["notes"] if all(note != gap["reason"] for gap in summary["gaps"])]
    return [*notes, *(f"Without any fault: {each['text']}" for each in summary["observations"])]


def totals(summary: Mapping[str, Any]) -> str:
    counts = Counter(each["verdict"] for each in summary["runs"])
    names = sorted(counts, key=lambda name: FINDINGS.index(name) if name in FINDINGS else len(FINDINGS))
    verdicts = ", ".join(f"{counts[name]} {name}" for name in names) or "none applies"
    return f"{counts.total()} fault{'s' * (counts.total() != 1)}: {verdicts}"


def _title(finding: Mapping[str, Any]) -> str:
    return f"{finding['verdict']} {finding['fault']}{' (accepted)' * finding['is_accepted']}"


def _explanation(finding: Mapping[str, Any]) -> Iterator[str]:
    yield _title(finding)
    yield from _wrapped(f"{finding['action']} {finding['effect']}", "  ")
    yield from (f"    {record_text(record)}" for record in finding["records"][:_RECORDS_SHOWN])
    if len(finding["records"]) > _RECORDS_SHOWN:
        yield "    ..."
    yield from _last_error(finding)
    yield from _wrapped(f"Fix: {finding['advice']}", "  ")
    yield f"  Replay: {finding['replay']}"


def _wrapped(text: str, indent: str) -> list[str]:
    return textwrap.wrap(text, _WIDTH, initial_indent=indent, subsequent_indent=indent, break_on_hyphens=False)


def _printable(line: str) -> str:
    """Escape control characters, because records and output could otherwise steer the terminal."""
    return "".join(letter if letter.isprintable() else repr(letter)[1:-1] for letter in line)
