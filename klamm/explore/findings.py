"""Explains the verdict of a run: what klamm did, what the application did, and which records are affected."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Final

from klamm.control.names import partition_names
from klamm.explore.advice import advice_for
from klamm.explore.behaviour import has_jumped_to_the_end
from klamm.explore.ending import Result
from klamm.explore.output_facts import shortage
from klamm.explore.outputs import ROWS
from klamm.explore.run import last_output
from klamm.explore.steps import Step, steps_of
from klamm.explore.verdicts import FINDINGS, Verdict
from klamm.proxy.secrets import redact_data
from klamm.schemas.record_json import as_shown
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.explore.faults import Fault
    from klamm.explore.last_values import WrongValue
    from klamm.explore.outputs import Expectation
    from klamm.explore.run import Run
    from klamm.schemas.record_json import DecodedRecord

_RECORDS_MAX: Final = 100
_DIRECTIONS: Final = {Verdict.LOST: "low", Verdict.DUPLICATED: "high", Verdict.READ_ABORTED: "high"}


class Outcome(NamedTuple):
    """A run with a fault, explained.

    - `action` says what klamm did, `effect` what the application did, and `advice` what usually fixes that.
    - `records` are the affected output records, and `output` the last lines that the application or the check printed.
    - `timeline` counts its seconds from the beginning of the run.
    - `new_topics` are the output topics that the clean runs have not written, such as one for dead letters.
    - `former_verdict` is another verdict under which the finding can be accepted.
    """

    fault: str
    verdict: str
    action: str
    effect: str
    advice: str = ""
    records: Sequence[dict[str, Any]] = ()
    output: Sequence[str] = ()
    timeline: Sequence[Step] = ()
    new_topics: Sequence[str] = ()
    former_verdict: str = ""


def outcome_of(run: Run, fault: Fault, verdict: Result, expectation: Expectation) -> Outcome:
    assert run.behaviour is not None
    name, difference = verdict.name, verdict.difference
    affected = {
        Verdict.DUPLICATED: difference.repeated,
        Verdict.READ_ABORTED: difference.repeated + difference.unknown,
    }
    records = affected.get(name, difference.missing)
    wrong = difference.wrong_values("other" if name == Verdict.WRONG_VALUE else _DIRECTIONS.get(name, ""))
    if wrong and not (shortage(difference, fault) if name == Verdict.LOST else difference.repeated):
        records, effect = [each.expected for each in wrong], _wrong_value(wrong)
    else:
        wrong, effect = [], _effect(run, verdict, records)
    output = run.exits[-1].lines if run.exits else []
    if name == Verdict.STUCK and not run.exits:
        output = [line for each in run.launches for line in last_output(each)]
    advice = ""
    if name in FINDINGS:
        has_jumped = has_jumped_to_the_end(run.cluster) or (
            run.behaviour.starts_at_latest and not run.behaviour.committed
        )
        advice = advice_for(fault.kind, name, run.behaviour, has_jumped=has_jumped, is_total=bool(wrong))
    return Outcome(
        fault=fault.name,
        verdict=name,
        action=f"klamm {fault.description}.",
        effect=_exits(run) + effect,
        advice=advice,
        records=[_as_json(record) for record in records[:_RECORDS_MAX]],
        output=verdict.check_output or output,
        timeline=steps_of(run, name, [] if wrong else records, expectation),
        new_topics=sorted({each.topic for each in difference.unknown}.difference(expectation.topics, [ROWS])),
        former_verdict=verdict.former_name,
    )


def _exits(run: Run) -> str:
    if not run.exits:
        return ""
    service, how, _, _ = run.exits[-1]
    subject = f"The service {service}" if len(run.options.services) > 1 else "The application"
    count = sum(each.service == service for each in run.exits)
    return f"{subject} exited{f' {count} times' * (count > 1)} with {how}, and klamm restarted it. "


def _wrong_value(wrong: Sequence[WrongValue]) -> str:
    expected, actual, direction = wrong[0]
    found, right = (_shown(_as_json(each)["value"]) for each in (actual, expected))
    how = {"low": " An update is missing.", "high": " An update counts twice.", "other": ""}[direction]
    others = f" {len(wrong)} keys are wrong." * (len(wrong) > 1)
    key = _shown(_as_json(actual)["key"])
    return f"The last value of {key} in {actual.topic} is {found}, not {right}.{how}{others}"


def _effect(run: Run, verdict: Result, records: Sequence[DecodedRecord]) -> str:
    assert run.behaviour is not None
    topics = ", ".join(sorted({record.topic for record in records}))
    counted = f"{len(records)} record{'s' * (len(records) != 1)}"
    if verdict.check_output is not None:
        return "The application came to rest, but the command of --check failed."
    match verdict.name:
        case Verdict.LOST:
            passed = "has moved past its input" if run.behaviour.inputs else "went on"
            passed = "has acknowledged its input" if run.attempts else passed
            return f"The application {passed}, but never wrote {counted} to {topics}."
        case Verdict.STUCK if run.refuses_input and not run.is_crash_looping:
            return "The application stopped acknowledging its input."
        case Verdict.STUCK:
            behind = partition_names((row["topic"], row["partition"]) for row in run.positions if row["lag"])
            state = (
                "It never got past that point" if run.is_crash_looping else "The application stopped making progress"
            )
            unwritten = f", and did not write {counted} to {topics}" if records else ""
            return f"{state}{behind and ' in '}{behind}{unwritten}."
        case Verdict.DUPLICATED:
            return f"The application wrote {counted} to {topics} again."
        case Verdict.READ_ABORTED:
            return f"The application processed an aborted record, and wrote {counted} to {topics} for it."
        case Verdict.CRASHED:
            return "It then finished its work."
        case Verdict.UNKNOWN if verdict.difference.unjudged:
            return f"klamm cannot tell whether records are missing in {', '.join(verdict.difference.unjudged)}."
        case Verdict.UNKNOWN if records:
            others = ", ".join(sorted({each.topic for each in verdict.difference.unknown}))
            return f"The application did not write {counted} to {topics}, but wrote other records to {others}."
        case Verdict.UNKNOWN:
            return "The application wrote other records than in the clean runs."
        case Verdict.UNFINISHED if run.has_input and run.hung_items:
            return f"The call for item {run.hung_items[0]} hung, and then failed. No acknowledged item is missing."
        case Verdict.UNFINISHED if run.attempts:
            return "The application never acknowledged the last item."
        case Verdict.UNFINISHED:
            return "The test ended before the application had finished its work."
        case Verdict.NOT_REACHED:
            return "The run did not reach the point of the fault."
    return "The application finished its work."


def _as_json(record: DecodedRecord) -> dict[str, Any]:
    key, value = (as_shown(each) if isinstance(each, bytes) else each for each in (record.key, record.value))
    return {"topic": record.topic, "key": key, "value": value}


def _shown(value: object) -> str:
    return json.dumps(redact_data(value), ensure_ascii=False)[:120]


def record_text(record: dict[str, Any]) -> str:
    key = "" if record["key"] is None else f"{_shown(record['key'])} -> "
    return f"{record['topic']}: {key}{_shown(record['value'])}"
