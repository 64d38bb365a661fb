"""Formats the summary of an exploration for a terminal."""

from __future__ import annotations

import textwrap
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Final

from klamm.explore.outputs import ROWS
from klamm.explore.phrases import ERROR_LINE, record_text
from klamm.explore.search import Listener
from klamm.explore.summary import FindingJson, RunJson, Summary, finding_of
from klamm.explore.verdicts import FINDINGS, Verdict
from klamm.system.humanize import counted
from klamm.system.plain_text import plain

if TYPE_CHECKING:
    from klamm.explore.faults import Fault
    from klamm.explore.findings import Outcome
    from klamm.explore.policy import Policy
    from klamm.explore.progress import Display

_WIDTH: Final = 100
_RECORDS_SHOWN: Final = 3


def report(summary: Summary, *, has_timelines: bool, option: str = "--replay") -> str:
    """Explain the failures in full, and list the other findings in one line each, unless `has_timelines` is set."""
    lines = [headline(summary)]
    for remark in remarks(summary):
        lines += _wrapped(remark, "")
    if has_timelines:
        lines += _runs_with_timelines(summary)
    else:
        lines += _failures([each for each in summary["findings"] if each["is_failure"]])
        lines += _notes([each for each in summary["findings"] if not each["is_failure"]], option)
    lines += ["", *_wrapped(f"Tested: {summary['tested']}", "")]
    for subjects, explanation in grouped_gaps(summary):
        lines += [*_wrapped(f"Not tested: {subjects}", ""), *_wrapped(explanation, "  ")]
    return "".join(f"{plain(line)}\n" for line in [*lines, "", totals(summary)])


def announcing(display: Display, replay_of: Callable[[str], str]) -> Listener:
    """Return a listener that shows the search's progress, and each finding as soon as it is confirmed."""

    def on_finding(fault: Fault, outcome: Outcome, policy: Policy) -> None:
        display.write(_announcement(finding_of(fault, outcome, policy, replay_of(fault.name))))

    return Listener(display.update, on_finding)


def _announcement(finding: FindingJson) -> str:
    """Describe a finding while the search goes on: a failure in full, and a note in one line."""
    title, *details = _explanation(finding)
    lines = [f"klamm explore: found {title}", *details] if finding["is_failure"] else [f"klamm explore: note: {title}"]
    return "\n".join(map(plain, lines))


def _runs_with_timelines(summary: Summary) -> Iterator[str]:
    for finding in summary["findings"]:
        yield from ["", *_explanation(finding), *_timeline(finding)]
    for run in summary["runs"]:
        if run["verdict"] not in FINDINGS:
            yield from ["", f"{run['verdict']} {run['fault']}", *_wrapped(run["effect"], "  "), *_timeline(run)]


def _failures(findings: Sequence[FindingJson]) -> Iterator[str]:
    """Explain only the first of the findings that have the same verdict, topics, advice and, if stuck, error."""
    groups: dict[tuple[str, ...], list[FindingJson]] = {}
    for finding in findings:
        topics = sorted({record["topic"] for record in finding["records"]})
        error = _last_error(finding) if finding["verdict"] == Verdict.STUCK else []
        groups.setdefault((finding["verdict"], finding["advice"], *topics, *error), []).append(finding)
    for first, *others in groups.values():
        yield from ["", *_explanation(first)]
        if others:
            yield from _wrapped(f"Likewise: {', '.join(map(_title, others))}", "  ")


def _notes(findings: Sequence[FindingJson], option: str) -> Iterator[str]:
    if findings:
        yield from ["", f"Notes ({option} FAULT explains one):"]
    for finding in findings:
        yield f"  {_title(finding)}"
        is_open_hang = finding["verdict"] == Verdict.STUCK and not finding["is_accepted"]
        if finding["verdict"] == Verdict.CRASHED or is_open_hang:
            yield from _last_error(finding)


def grouped_gaps(summary: Summary) -> list[tuple[str, str]]:
    """Return the gaps that have the same reason together, each group with its reason and remedy."""
    groups: dict[str, list[str]] = {}
    for gap in summary["gaps"]:
        subject = gap["subject"]
        if gap["is_accepted"]:
            subject += " (accepted)"
        groups.setdefault(f"{gap['reason']} {gap['remedy']}", []).append(subject)
    return [(", ".join(subjects), explanation) for explanation, subjects in groups.items()]


def _timeline(run: RunJson) -> Iterator[str]:
    for step in run.get("timeline", ()):
        yield f"  {step['seconds']:7.3f} s  {step['text']}"
        if step["decisive"]:
            yield f"             ^ {step['decisive']}"


def _last_error(finding: FindingJson) -> list[str]:
    errors = [line for line in finding["output"] if ERROR_LINE.search(line)]
    return [f"    | {line[:200]}" for line in (errors or finding["output"])[-1:]]


def headline(summary: Summary) -> str:
    text = f"The application reads {', '.join(summary['inputs']) or 'no topic'}"
    if summary["outputs"]:
        outputs = ", ".join(summary["outputs"]).replace(f", {ROWS}", f" and {ROWS}")
        text += f", and klamm compares its output in {outputs}"
    return f"{text}."


def remarks(summary: Summary) -> list[str]:
    return [*summary["notes"], *(f"Without any fault: {each['text']}" for each in summary["observations"])]


def totals(summary: Summary) -> str:
    counts = Counter(each["verdict"] for each in summary["runs"])
    names = sorted(counts, key=lambda name: FINDINGS.index(name) if name in FINDINGS else len(FINDINGS))
    verdicts = ", ".join(f"{counts[name]} {name}" for name in names) or "none applies"
    return f"{counted(counts.total(), 'fault')}: {verdicts}"


def _title(finding: FindingJson) -> str:
    title = f"{finding['verdict']} {finding['fault']}"
    if finding["is_accepted"]:
        title += " (accepted)"
    for verdict in finding["also"]:
        if verdict != Verdict.CRASHED:  # an exit is the usual way to a duplicate, and the effect names it
            title += f" (also {verdict})"
    return title


def _explanation(finding: FindingJson) -> Iterator[str]:
    yield _title(finding)
    yield from _wrapped(f"{finding['action']} {finding['effect']}", "  ")
    yield from (f"    {record_text(record)}" for record in finding["records"][:_RECORDS_SHOWN])
    if len(finding["records"]) > _RECORDS_SHOWN:
        yield "    ..."
    yield from _last_error(finding)
    label = "Fix: " if finding["is_cause_known"] else ""
    yield from _wrapped(f"{label}{finding['advice']}", "  ")
    yield f"  Replay: {finding['replay']}"


def _wrapped(text: str, indent: str) -> list[str]:
    return textwrap.wrap(text, _WIDTH, initial_indent=indent, subsequent_indent=indent, break_on_hyphens=False)
