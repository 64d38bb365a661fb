"""The result of an exploration as plain data. It is the content of `--json`, and the source of text and page."""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Mapping, Sequence
from itertools import product
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from klamm.explore.verdicts import FAILURES, FINDINGS, Verdict
from klamm.system.text_files import decode_text

if TYPE_CHECKING:
    from klamm.explore.findings import Outcome
    from klamm.explore.search import Search

Accepted = Collection[tuple[str, str]]
"""Known findings as (verdict, fault) pairs, and known gaps as ("untested", subject) pairs."""
UNTESTED: Final = "untested"
NOTHING_TESTED: Final = UNTESTED, "everything"
"""Accepts an exploration in which no fault has struck. klamm 0.2 let that pass."""


def read_accepted(option: str, path: Path | None) -> Accepted:
    """Read the file that `option` names: lines of a verdict and a fault, or an earlier `--json` file.

    Raises ValueError.
    """
    try:
        return () if path is None else _parse_accepted(decode_text(path.read_bytes()))
    except (ValueError, OSError) as error:
        raise ValueError(f"{option} {path}: {getattr(error, 'strerror', None) or error}") from None


def _parse_accepted(text: str) -> Accepted:
    if text.lstrip().startswith("{"):
        try:
            content = json.loads(text)
            gaps = {(UNTESTED, each["subject"]) for each in content.get("gaps", ())}
            return gaps | {(each["verdict"], each["fault"]) for each in content["findings"]}
        except (KeyError, TypeError):
            raise ValueError("it is JSON, but not a file that --json has written") from None
    accepted = set()
    for number, line in enumerate(text.splitlines(), 1):
        if words := line.partition("#")[0].split():
            if len(words) != 2 or words[0].lower() not in (*FINDINGS, UNTESTED):
                names = ", ".join([*FINDINGS, UNTESTED])
                raise ValueError(f"line {number} needs a verdict ({names}) and a fault: 'stuck garbage:orders'")
            accepted.add((words[0].lower(), words[1]))
    return accepted


def findings_in(outcomes: Sequence[Outcome]) -> list[Outcome]:
    """Return the outcomes that are findings, worst first."""
    findings = (each for each in outcomes if each.verdict in FINDINGS)
    return sorted(findings, key=lambda each: FINDINGS.index(each.verdict))


def summarize(
    search: Search, accepted: Accepted, replay_of: Callable[[str], str], *, is_exactly_once: bool, is_strict: bool
) -> dict[str, Any]:
    """Return the findings, worst first, all runs and the gaps. `replay_of` returns the command that repeats a fault."""
    baseline, outcomes = search.baseline, search.outcomes
    failing = {*FINDINGS} - {Verdict.CRASHED} if is_exactly_once else FAILURES
    bases = {name: fault.base for name, fault in search.plan.by_name.items()}
    findings = []
    for outcome in findings_in(outcomes):
        # A finding that is accepted for a fault is the same one in its harder forms.
        names = product((outcome.verdict, outcome.former_verdict), (outcome.fault, bases[outcome.fault]))
        is_accepted = any(each in accepted for each in names)
        flags = {"is_accepted": is_accepted, "is_failure": outcome.verdict in failing and not is_accepted}
        timeline = [step._asdict() for step in outcome.timeline]
        fields = {
            name: each for name, each in outcome._asdict().items() if name not in ("new_topics", "former_verdict")
        }
        findings.append(fields | flags | {"replay": replay_of(outcome.fault), "timeline": timeline})
    known = {each["fault"] for each in findings if each["is_accepted"] and each["verdict"] in FAILURES}
    gaps: list[dict[str, Any]] = []
    for gap in search.gaps():  # a harder form that is skipped because of an accepted finding is accepted too
        is_accepted = (UNTESTED, gap.subject) in accepted or bases.get(gap.subject) in known
        gaps.append(gap._asdict() | {"is_accepted": is_accepted, "is_failure": is_strict and not is_accepted})
    struck = [each.fault for each in outcomes if each.verdict != Verdict.NOT_REACHED]
    notes = [f"The search was interrupted. Faults not tried: {len(search.untried)}."] * search.is_interrupted
    notes += [each["reason"] for each in gaps if each["subject"].partition(":")[0] == "output"]  # as in klamm 0.2
    # Under pytest, one file serves all tests.
    if not baseline.abilities.is_test and (unknown := _unknown_faults(accepted, search)):
        notes.append(f"The file of --accept names faults that this application does not have: {', '.join(unknown)}.")
    return {
        "inputs": baseline.behaviour.inputs,
        "outputs": baseline.expectation.topics,
        "client": baseline.behaviour.client,
        "notes": [*baseline.notes, *notes],
        "observations": list(baseline.observations),
        "findings": findings,
        "runs": [_run(each, has_timeline=search.is_replay) for each in outcomes],
        "tested": _tested(search, struck),
        "gaps": gaps,
    }


def _unknown_faults(accepted: Accepted, search: Search) -> list[str]:
    known = {*search.plan.by_name, *(gap.subject for gap in search.plan.gaps)}
    # How many later requests there are depends on batching.
    return sorted({name for verdict, name in accepted if verdict != UNTESTED and name.partition("@")[0] not in known})


def _run(outcome: Outcome, *, has_timeline: bool) -> dict[str, Any]:
    run: dict[str, Any] = {"fault": outcome.fault, "verdict": outcome.verdict, "effect": outcome.effect}
    if has_timeline and outcome.verdict not in FINDINGS:  # a finding has its own
        run["timeline"] = [step._asdict() for step in outcome.timeline]
    return run


def _tested(search: Search, struck: Sequence[str]) -> str:
    """Return what the faults with these names have tested, in a few sentences."""
    baseline, faults = search.baseline, search.plan.by_name
    targets = ", ".join(sorted({faults[name].target for name in struck} - {""}))
    text = f"{len(struck)} fault{' has' if len(struck) == 1 else 's have'} struck{targets and ', aimed at '}{targets}."
    if merged := ", ".join(baseline.expectation.merged):
        text += f" The application merges updates in {merged}, so only the last value of each key counts there."
    if search.deeper_count and not baseline.abilities.is_test:
        budget = "a larger --budget" if baseline.options.budget_s else "--budget"
        text += f" {search.deeper_count} more, at later requests, need {budget}."
    return text


def has_struck(summary: Mapping[str, Any]) -> bool:
    return any(each["verdict"] != Verdict.NOT_REACHED for each in summary["runs"])


def has_failed(summary: Mapping[str, Any]) -> bool:
    return any(each["is_failure"] for each in summary["findings"] + summary["gaps"])
