"""Explains the verdict of a run: what klamm did, what the application did, and which records are affected."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Sequence
from itertools import takewhile
from typing import TYPE_CHECKING, Any, Final

from klamm.control.names import partition_names
from klamm.control.tracking.timeline import Entry, Event
from klamm.explore import verdicts
from klamm.explore.advice import advice_for
from klamm.explore.behaviour import COMMITS
from klamm.explore.history import requests_of, timeline_of
from klamm.proxy.secrets import redact_data
from klamm.schemas.record_json import as_shown
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.control.requests.decoding import Request
    from klamm.control.results import PartitionOffset
    from klamm.explore.behaviour import Behaviour
    from klamm.explore.faults import Fault
    from klamm.observations.reader import Content
    from klamm.schemas.record_json import DecodedRecord
    from klamm.testing import Cluster

_RECORDS_MAX: Final = 100
_TIMELINE_MAX: Final = 300
_OWN_CONTROLS: Final = ("offsets", "records", "wait", "fault", "clear")
"""The controls with which a run only watches, or prepares its fault. A run always passes arguments to them."""


class Step(NamedTuple):
    """A line of a run's timeline. `is_fault` marks the fault itself, and the application's exits."""

    seconds: float
    text: str
    is_fault: bool


class Outcome(NamedTuple):
    """A run with a fault, explained.

    - `action` says what klamm did, `effect` what the application did, and `advice` what usually fixes that.
    - `records` are the affected output records, and `output` the last lines that the application or the check printed.
    - `timeline` counts its seconds from the beginning of the run.
    """

    fault: str
    verdict: str
    action: str
    effect: str
    advice: str
    records: list[dict[str, Any]]
    output: list[str]
    timeline: list[Step]


class Evidence(NamedTuple):
    """What a run has left. `exits` says with what the application has exited each time, such as "status 1"."""

    cluster: Cluster
    exits: list[str]
    output: list[str]
    positions: list[PartitionOffset]
    is_crash_looping: bool


def confirmed(run: Callable[[], Outcome]) -> Outcome:
    """Make a run, and repeat it if it has a finding. A verdict that does not come again is no finding."""
    if (first := run()).verdict not in verdicts.FINDINGS or (second := run()).verdict == first.verdict:
        return first
    effect = f"The first run's verdict was {first.verdict}, and the second's {second.verdict}."
    return first._replace(verdict=verdicts.UNCONFIRMED, effect=effect)


def outcome_of(evidence: Evidence, fault: Fault, verdict: verdicts.Verdict, behaviour: Behaviour) -> Outcome:
    missing, repeated, unknown, _ = verdict.difference
    affected = {verdicts.DUPLICATED: repeated, verdicts.READ_ABORTED: repeated + unknown}.get(verdict.name, missing)
    return Outcome(
        fault=fault.name,
        verdict=verdict.name,
        action=f"klamm {fault.description}.",
        effect=_effect(evidence, verdict, affected, behaviour),
        advice=advice_for(fault.kind, verdict.name, behaviour) if verdict.name in verdicts.FINDINGS else "",
        records=[_shown(record) for record in affected[:_RECORDS_MAX]],
        output=verdict.check_output or evidence.output,
        timeline=_timeline(evidence.cluster),
    )


def _effect(
    evidence: Evidence, verdict: verdicts.Verdict, records: Sequence[DecodedRecord], behaviour: Behaviour
) -> str:
    topics = ", ".join(sorted({record.topic for record in records}))
    counted = f"{len(records)} record{'s' * (len(records) != 1)}"
    exits = ""
    if evidence.exits:
        times = "" if len(evidence.exits) == 1 else f" {len(evidence.exits)} times"
        exits = f"The application exited{times} with {evidence.exits[-1]}, and klamm restarted it. "
    if verdict.check_output or (
        verdict.name in (verdicts.LOST, verdicts.DUPLICATED, verdicts.READ_ABORTED) and not records
    ):
        return f"{exits}The application came to rest, but the command of --check failed."
    match verdict.name:
        case verdicts.LOST:
            passed = "has moved past its input" if behaviour.inputs else "went on"
            return f"{exits}The application {passed}, but never wrote {counted} to {topics}."
        case verdicts.STUCK:
            behind = partition_names((row["topic"], row["partition"]) for row in evidence.positions if row["lag"])
            state = (
                "It never got past that point"
                if evidence.is_crash_looping
                else "The application stopped making progress"
            )
            unwritten = f", and did not write {counted} to {topics}" if records else ""
            return f"{exits}{state}{behind and ' in '}{behind}{unwritten}."
        case verdicts.DUPLICATED:
            return f"{exits}The application wrote {counted} to {topics} again."
        case verdicts.READ_ABORTED:
            return f"{exits}The application processed the aborted record, and wrote {counted} to {topics} for it."
        case verdicts.CRASHED:
            return f"{exits}It then finished its work."
        case verdicts.UNKNOWN:
            return f"{exits}The application wrote other records in place of {counted} in {topics}."
        case verdicts.UNFINISHED:
            return f"{exits}The test ended before the application had finished its work."
        case verdicts.NOT_REACHED:
            return "The run did not reach the point of this fault."
    return "The application finished its work."


def _shown(record: DecodedRecord) -> dict[str, Any]:
    key, value = (as_shown(each) if isinstance(each, bytes) else each for each in (record.key, record.value))
    return {"topic": record.topic, "key": redact_data(key), "value": redact_data(value)}


def record_text(record: dict[str, Any]) -> str:
    key, value = (json.dumps(record[part], ensure_ascii=False)[:120] for part in ("key", "value"))
    return f"{record['topic']}: {'' if record['key'] is None else f'{key} -> '}{value}"


def _timeline(cluster: Cluster) -> list[Step]:
    rows: list[tuple[float, str, bool]] = [
        (each.time, _without_records(each).text, each.kind == "fault" or each.event in (Event.SIGNALLED, Event.EXITED))
        for each in timeline_of(cluster)
        if each.kind != "control" or not (each.has_failed or (each.control in _OWN_CONTROLS and each.arguments))
    ]
    rows += [(each.time, _request_text(each), False) for each in requests_of(cluster, f"Produce|{COMMITS}|EndTxn")]
    rows.sort(key=lambda row: int(row[0]))
    return [Step(round((row[0] - rows[0][0]) / 1000, 3), *row[1:]) for row in rows[:_TIMELINE_MAX]]


def _without_records(entry: Entry) -> Entry:
    """Cut a `produce` control off before its records, which would fill the line."""
    return entry._replace(arguments=tuple(takewhile(lambda argument: argument[0] != "records", entry.arguments)))


def _request_text(request: Request) -> str:
    result = ", ".join(request.errors) or ("" if request.has_response else "no response")
    actions = ", ".join(_actions(request.content)) or f"sends {request.api}"
    return f"the application {actions}{result and ': '}{result}"


def _actions(content: Content) -> Iterator[str]:
    if content.commits_transaction is not None:
        yield f"{'commits' if content.commits_transaction else 'aborts'} its transaction"
    for batch in content.batches:
        yield f"writes {batch.records or 0} record{'s' * (batch.records != 1)} to {batch.topic}-{batch.partition}"
    for commit in content.offsets:
        yield f"commits offset {commit.offset} in {commit.topic}-{commit.partition}"
