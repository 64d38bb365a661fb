"""The result of an exploration as plain data. It is the content of `--json`, and the source of text and page."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Final, NotRequired, TypedDict, cast

from klamm.explore.gaps import Gap
from klamm.explore.outputs import ROWS
from klamm.explore.policy import ORDER, UNTESTED, Policy
from klamm.explore.verdicts import FAILURES, FINDINGS, Verdict

if TYPE_CHECKING:
    from klamm.explore.faults import Fault
    from klamm.explore.findings import Outcome
    from klamm.explore.phrases import RecordJson
    from klamm.explore.search import Search
    from klamm.observations.facts import Observation

_NO_OUTPUT: Final = "klamm has no output to compare"


class StepJson(TypedDict):
    seconds: float
    text: str
    lane: str
    direction: str
    is_fault: bool
    is_routine: bool
    decisive: str


class RunJson(TypedDict):
    fault: str
    verdict: Verdict
    effect: str
    timeline: NotRequired[list[StepJson]]


class FindingJson(RunJson):
    also: Sequence[Verdict]
    action: str
    advice: str
    is_cause_known: bool
    records: Sequence[RecordJson]
    output: Sequence[str]
    is_accepted: bool
    is_failure: bool
    replay: str


class GapJson(TypedDict):
    subject: str
    reason: str
    remedy: str
    is_accepted: bool
    is_failure: bool


class Summary(TypedDict):
    inputs: Sequence[str]
    outputs: Sequence[str]
    client: str
    notes: list[str]
    observations: list[Observation]
    findings: list[FindingJson]
    runs: list[RunJson]
    tested: str
    gaps: list[GapJson]


def summarize(search: Search, replay_of: Callable[[str], str]) -> Summary:
    """Return the findings, worst first, all runs and the gaps. `replay_of` returns the command that repeats a fault."""
    baseline, policy = search.baseline, search.policy
    outcomes = search.outcomes
    faults = search.plan.by_name
    found = sorted(
        (each for each in outcomes if each.verdict in FINDINGS), key=lambda each: FINDINGS.index(each.verdict)
    )
    findings = [finding_of(faults[each.fault], each, policy, replay_of(each.fault)) for each in found]
    return {
        "inputs": baseline.behaviour.inputs,
        "outputs": baseline.expectation.topics,
        "client": baseline.behaviour.client,
        "notes": list(_notes(search, policy)),
        "observations": list(baseline.observations),
        "findings": findings,
        "runs": [_run(each, has_timeline=search.is_replay) for each in outcomes],
        "tested": _tested(search, [each.fault for each in outcomes if each.verdict != Verdict.NOT_REACHED]),
        "gaps": list(_gaps(search, policy, findings)),
    }


def finding_of(fault: Fault, outcome: Outcome, policy: Policy, replay: str) -> FindingJson:
    def accepts(verdict: Verdict) -> bool:
        return policy.accepts(verdict, fault.name, fault.base)  # a fault's harder forms show the same bug

    is_accepted = accepts(outcome.verdict)
    unaccepted = [each for each in outcome.also if not accepts(each)]
    if not is_accepted:
        unaccepted.append(outcome.verdict)
    return {
        "fault": outcome.fault,
        "verdict": outcome.verdict,
        "also": outcome.also,
        "action": outcome.action,
        "effect": outcome.effect,
        "advice": outcome.advice,
        "is_cause_known": outcome.is_cause_known,
        "records": outcome.records,
        "output": outcome.output,
        "timeline": _timeline(outcome),
        "is_accepted": is_accepted,
        "is_failure": any(map(policy.fails_for, unaccepted)),
        "replay": replay,
    }


def _gaps(search: Search, policy: Policy, findings: Sequence[FindingJson]) -> Iterator[GapJson]:
    accepted_failures = {each["fault"] for each in findings if each["is_accepted"] and each["verdict"] in FAILURES}
    faults = search.plan.by_name
    skipped = {name for name, fault in faults.items() if fault.base in accepted_failures}
    # A failure at one moment also makes the search skip the other harder forms of that fault.
    bases = {faults[name].base for name in accepted_failures if faults[name].moment}
    skipped.update(fault.name for fault in search.skipped if fault.base in bases)
    gaps = list(search.gaps())
    expectation = search.baseline.expectation
    has_topics = any(topic != ROWS for topic in expectation.topics)
    is_order_of_interest = Verdict.REORDERED in policy.fail_on or (has_topics and not search.is_replay)
    if is_order_of_interest and not expectation.ordered:
        reason = "No key has two distinct records from one source in one output partition, so the order is not fixed."
        gaps.append(Gap(ORDER, reason, "Use a key twice in the input, and partition the output by that key."))
    # A run without a clear verdict can still have a lesser finding for which the user wants to fail.
    failed = set()
    for run in search.outcomes:
        if any(policy.fails_for(each) and not policy.accepts(each, run.fault) for each in run.also):
            failed.add(run.fault)
    for subject, reason, remedy in gaps:
        # Whoever accepts a loss also accepts a doubt about it.
        is_accepted = subject in skipped or policy.accepts(UNTESTED, subject) or policy.accepts(Verdict.LOST, subject)
        is_failure = not is_accepted and (subject in failed or policy.fails_for_gap(subject))
        yield GapJson(subject=subject, reason=reason, remedy=remedy, is_accepted=is_accepted, is_failure=is_failure)


def _notes(search: Search, policy: Policy) -> Iterator[str]:
    yield from search.baseline.notes
    if policy.is_exactly_once and not search.baseline.options.policy.is_exactly_once:
        yield "The application commits its offsets in transactions, so a duplicate fails, as with --exactly-once."
    if search.is_interrupted:
        yield f"The search was interrupted. Faults not tried: {len(search.untried)}."
    known = {*search.plan.by_name, *(gap.subject for gap in search.plan.gaps)}
    named = {name for verdict, name in policy.accepted if verdict != UNTESTED}
    # How many later requests there are depends on batching.
    unknown = sorted(name for name in named if name.partition("@")[0] not in known)
    if unknown and not search.baseline.abilities.is_test:  # under pytest, one file serves all tests
        yield f"The file of --accept names faults that this application does not have: {', '.join(unknown)}."


def _timeline(outcome: Outcome) -> list[StepJson]:
    return [cast(StepJson, step._asdict()) for step in outcome.timeline]


def _run(outcome: Outcome, *, has_timeline: bool) -> RunJson:
    run: RunJson = {"fault": outcome.fault, "verdict": outcome.verdict, "effect": outcome.effect}
    if has_timeline and outcome.verdict not in FINDINGS:  # a finding has its own
        run["timeline"] = _timeline(outcome)
    return run


def _tested(search: Search, struck: Sequence[str]) -> str:
    """Return what the faults with these names have tested, in a few sentences."""
    baseline = search.baseline
    faults = search.plan.by_name
    text = "1 fault has struck" if len(struck) == 1 else f"{len(struck)} faults have struck"
    if targets := sorted({faults[name].target for name in struck} - {""}):
        text += f", aimed at {', '.join(targets)}"
    text += "."
    if search.deeper_count:
        text += f" {search.deeper_count} more, at later requests, need {_way_to_deeper_faults(search)}."
    if merged := ", ".join(baseline.expectation.merged):
        text += f" The application merges updates in {merged}, so only the last value of each key counts there."
    if ordered := ", ".join(baseline.expectation.ordered):
        text += f" klamm has checked the order within each key in {ordered}."
    return text


def _way_to_deeper_faults(search: Search) -> str:
    options = search.baseline.options
    if search.baseline.abilities.is_test:
        return "--klamm-replay FAULT@N"
    if options.is_quick:
        return "--budget in place of --quick"
    return "a larger --budget" if options.budget_s else "--budget"


def why_untested(search: Search) -> str:
    """Return why a search has judged nothing, or "". A replay only has to reach its fault."""
    verdicts, baseline = {each.verdict for each in search.outcomes}, search.baseline
    if verdicts <= {Verdict.NOT_REACHED}:
        return "no fault has struck"
    if search.is_replay:
        return ""
    if verdicts.isdisjoint((*FINDINGS, Verdict.PASSED)):
        return "no run has a verdict"
    has_output = baseline.expectation.topics or baseline.options.check is not None
    return "" if has_output or search.policy.accepts(UNTESTED, "output") else _NO_OUTPUT


def way_out(why: str) -> str:
    """Return the line that accepts a result of `why_untested`."""
    return "untested output" if why == _NO_OUTPUT else "untested everything"


def has_failed(summary: Summary) -> bool:
    return any(each["is_failure"] for each in summary["findings"]) or any(
        each["is_failure"] for each in summary["gaps"]
    )
