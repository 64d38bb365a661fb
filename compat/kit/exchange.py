"""`--exchange CASE:STEP`: repeats one request of a test case, and prints it with both servers' full responses."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import Any, Final

from compat.harness.external import ExternalTarget
from compat.harness.topic_setup import creation_failure
from compat.kit import pairs
from compat.kit.case_comparison import run_case, warm_up
from compat.kit.case_loop import allowances_for, reference_name
from compat.kit.differential.cases import SPECIAL, all_cases
from compat.kit.differential.overlap import Overlap
from compat.kit.differential.recorded import RECORDED
from compat.kit.differential.step import Skipped, Step
from compat.kit.findings.causes import CREATE_TOPIC
from compat.kit.findings.judge import Finding, judge
from compat.kit.findings.sentences import error_text, one_line, sentence, values_of
from compat.kit.text import printable
from klamm.kproto.messages.create_topics import CreateTopicsRequest
from klamm.proxy.normalize import NormalizedNames, normal_form

_TOKEN: Final = re.compile(r"kit-[0-9a-f]{12}-[0-9]-")
_EARLIER_MAX: Final = 12


def parse(text: str) -> tuple[str, int]:
    """Split `CASE:STEP` into the case name and the step number. Raises ValueError if it is invalid."""
    match = re.fullmatch(r"(.+):([1-9][0-9]{0,5})", text)
    if match is None:
        raise ValueError(f"--exchange {text} must have the form CASE:STEP, for example fetch.offsets:3")
    if match[1] not in (CREATE_TOPIC, *all_cases()):
        raise ValueError(f"no case is called {match[1]}; --list names them")
    return match[1], int(match[2])


def repeat(wanted: pairs.PairSpec, case: str, number: int, is_short: bool) -> tuple[str, bool]:
    """Run a case up to one step. Return the text to print, and whether the step shows a difference.

    The earlier steps run too, because they create the state that the step depends on. Raises ValueError if the step
    cannot be compared.
    """
    if case == CREATE_TOPIC:
        return _create_topic(wanted, number)
    if case in SPECIAL and wanted.has_address:
        raise ValueError(f"{case} needs a broker with special settings, so it cannot run on a running server")
    with pairs.running(wanted, pairs.KINDS.get(SPECIAL.get(case, ""), pairs.SETTINGS)) as pair:
        warm_up(pair)
        ran = run_case(
            pair, case, all_cases()[case], pair.plan(is_short=is_short)._replace(last_step=number, overlap=Overlap())
        )
        verdict = judge(ran, allowances_for(wanted, pair))
    steps = next((steps for steps in verdict.steps if steps[0].number == number), None)
    if steps is None:
        taken = ran.all_steps[0]
        if len(taken) < number:
            raise ValueError(f"{case} ended after step {len(taken)}" + (f": {ran.cut}" if ran.cut else ""))
        outcome = taken[number - 1].outcome
        reason = (
            outcome.reason
            if isinstance(outcome, Skipped)
            else [*verdict.not_counted, *verdict.skipped, ran.cut or "the reference has no such step"][0]
        )
        raise ValueError(f"step {number} of {case} is not compared: {reason}")
    findings = [finding for finding in verdict.findings if finding.target.number == number]
    in_round = steps[0].note.removeprefix(steps[0].request)
    earlier = [step for step in ran.all_steps[0][: number - 1] if step.note == step.request + in_round]
    lines = _lines(case, *steps, earlier[-_EARLIER_MAX:], findings, (wanted.left, reference_name(wanted.right)))
    return printable("\n".join(lines)) + "\n", bool(findings)


def _create_topic(wanted: pairs.PairSpec, version: int) -> tuple[str, bool]:
    """Try to create a topic with this CreateTopics version. Return the text to print, and whether it failed."""
    with pairs.running(wanted._replace(right=RECORDED)) as pair:
        target = pair.left
        if not isinstance(target, ExternalTarget) or version not in pair.plan().sendable(CreateTopicsRequest):
            raise ValueError(f"--exchange {CREATE_TOPIC}:{version} needs a running server that advertises that version")
        failure = creation_failure(target.server, target.topics, version, wanted.timeout_s)
    outcome = f"does not create it: {one_line(failure)}" if failure else "creates it"
    return printable(f"CreateTopics v{version}, a topic with one partition\n{wanted.left} {outcome}\n"), bool(failure)


def _lines(
    case: str, target: Step, reference: Step, earlier: list[Step], findings: list[Finding], names: tuple[str, str]
) -> Iterator[str]:
    yield f"{case}, step {target.number}: {target.api} v{target.version}, {target.request}"
    yield "Names are shown without the run's prefix, and ids as placeholders such as <producer 1>."
    if earlier:
        yield "\nThe steps before it:"
        yield from (f"  {step.number}. {step.api} v{step.version}, {step.request[:100]}" for step in earlier)
    if target.sent is not None:
        request = normal_form(target.sent.request, target.sent.version, NormalizedNames(-1, ""))
        yield f"\nRequest:\n{_TOKEN.sub('', _as_text(request))}"
    for name, step in zip(names, (target, reference), strict=True):
        yield f"\nResponse of {name}:\n{_as_text(step.outcome)}"
        yield from (f"{path.lstrip('.')}: {one_line(words)}" for path, words in step.texts)
    for finding in findings:
        yield f"\n[{finding.grade}] {sentence(finding)} {finding.effect}"
        yield from (f"  {name}: {value}" for name, value in zip(names, values_of(finding), strict=True))
    if not findings:
        yield "\nThe responses are equal, apart from the wording of messages and what a server may choose."


def _as_text(value: Any) -> str:
    return json.dumps(_with_error_names(value), indent=2, ensure_ascii=False)


def _with_error_names(value: Any, key: str = "") -> Any:
    if isinstance(value, dict):
        return {name: _with_error_names(item, name) for name, item in value.items()}
    if isinstance(value, list):
        return [_with_error_names(item) for item in value]
    return error_text(value) if key.lower().endswith("errorcode") and value else value
