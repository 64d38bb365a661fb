"""The timeline of a run. Each step has a lane for the diagram, and the one that explains a finding is marked."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from itertools import takewhile
from typing import TYPE_CHECKING, Final, Literal

from klamm.control.tracking.timeline import Entry, Event
from klamm.explore import verdicts
from klamm.explore.behaviour import COMMITS, FETCHES
from klamm.explore.history import requests_of, timeline_of
from klamm.explore.words import words_of
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.control.requests.decoding import Request
    from klamm.explore.outputs import Expectation
    from klamm.explore.run import Run
    from klamm.observations.reader import Content
    from klamm.schemas.record_json import DecodedRecord

Lane = Literal["input", "application", "dependency", "output"]

_STEPS_MAX: Final = 300
_OWN_CONTROLS: Final = ("offsets", "records", "wait", "fault", "clear")
"""The controls with which a run only watches, or prepares its fault. A run always passes arguments to them."""


class Step(NamedTuple):
    """A line of a run's timeline.

    - `direction` says whether something goes "to" the lane from the application, or comes "from" there.
    - `is_fault` marks the fault itself, and the application's exits.
    - `is_routine` marks what every run has, such as the stages of a rebalance.
    - `decisive` says why this step explains the finding, and is "" for all other steps.
    """

    seconds: float
    text: str
    lane: Lane = "application"
    direction: Literal["to", "from", ""] = ""
    is_fault: bool = False
    is_routine: bool = False
    decisive: str = ""


def steps_of(run: Run, verdict: str, records: Sequence[DecodedRecord], expectation: Expectation) -> list[Step]:
    """Return the timeline of a run whose verdict concerns these output records."""
    requests = requests_of(run.cluster, f"Produce|{FETCHES}|{COMMITS}|EndTxn")
    requests = [each for each in requests if each.delivered or "Fetch" not in each.api]
    steps = [*_entry_steps(run), *_item_steps(run), *_dependency_steps(run)]
    by_request = [_request_step(request) for request in requests]
    if verdict == verdicts.LOST and (items := {item for each in records for item in expectation.items_in(each)}):
        texts = {_acknowledgement(item) for item in items}
        _mark(steps, lambda index: steps[index].text in texts, "The item is acknowledged here, but never written.")
    elif verdict == verdicts.LOST and (source := next(filter(None, (_source_of(run, e) for e in records)), None)):
        reason = (
            f"This commit passes offset {source.offset} of {source.topic}-{source.partition}, whose output is lost."
        )
        _mark(by_request, lambda index: _passes(requests[index], source), reason)
    elif verdict in (verdicts.DUPLICATED, verdicts.READ_ABORTED) and records:
        _mark(by_request, lambda index: _stores(run, requests[index], records[0]), "This write has the surplus record.")
    steps = sorted(steps + by_request, key=lambda step: int(step.seconds))
    if verdict in verdicts.FINDINGS and not any(step.decisive for step in steps):  # name no cause without evidence
        _mark(steps, lambda index: steps[index].is_fault, "The fault strikes here.")
    steps = [step._replace(seconds=round((step.seconds - steps[0].seconds) / 1000, 3)) for step in steps]
    return [step for index, step in enumerate(steps) if index < _STEPS_MAX or step.decisive]


def _mark(steps: list[Step], matches: Callable[[int], bool], reason: str) -> None:
    if (index := next(filter(matches, range(len(steps))), None)) is not None:
        steps[index] = steps[index]._replace(decisive=reason, is_routine=False)


def _entry_steps(run: Run) -> Iterator[Step]:
    judged_ms = run.judged_ms or math.inf
    for entry in timeline_of(run.cluster):
        if entry.kind == "control" and (entry.has_failed or (entry.control in _OWN_CONTROLS and entry.arguments)):
            continue
        text = _without_records(entry).text
        if entry.control == "produce":
            is_odd = any(name in ("value", "transaction") for name, _ in entry.arguments)
            yield Step(entry.time, text, "input", is_fault=is_odd and entry.time <= judged_ms)
        elif entry.event is Event.DEPENDENCY:
            yield Step(entry.time, text, "dependency", is_fault=True)
        elif entry.kind == "fault" or entry.event is Event.EXITED:
            yield Step(entry.time, text, is_fault=True)
        elif entry.event is Event.SIGNALLED:  # the judge stops the application in every run
            yield Step(entry.time, text, is_fault=entry.time <= judged_ms, is_routine=entry.time > judged_ms)
        else:
            yield Step(entry.time, text, is_routine=entry.kind != "note")


def _without_records(entry: Entry) -> Entry:
    """Leave out the records of a `produce` control, which would fill the line."""
    others = tuple(takewhile(lambda argument: argument[0] != "records", entry.arguments))
    return entry._replace(
        arguments=others + tuple(each for each in entry.arguments[len(others) :] if each[0] == "transaction")
    )


def _item_steps(run: Run) -> Iterator[Step]:
    has_worked = False
    for time_ms, item, error in run.attempts:
        has_worked |= not error
        if error:  # the first attempts only wait for the service to start
            yield Step(
                time_ms, f"the command of --input fails for item {item}", "input", "to", is_routine=not has_worked
            )
        else:
            yield Step(time_ms, _acknowledgement(item), "input", "to")


def _acknowledgement(item: str) -> str:
    return f"the application acknowledges item {item}"


def _dependency_steps(run: Run) -> Iterator[Step]:
    """Yield the requests to the dependencies. Their content is left out, because it can have passwords."""
    for name, relay in run.relays.items():
        for exchange in relay.exchanges()[: _STEPS_MAX // 2]:
            is_answered = exchange.response_ms is not None
            text = f"the application sends a request to {name}{'' if is_answered else ': no response'}"
            yield Step(exchange.time_ms, text, "dependency", "to", is_routine=is_answered)


def _request_step(request: Request) -> Step:
    if request.delivered:
        names = ", ".join(f"{topic}-{index}" for topic, index in request.delivered)
        return Step(request.response_time or 0, f"the application receives records from {names}", "input", "from")
    result = ", ".join(request.errors) or ("" if request.has_response else "no response")
    actions = ", ".join(_actions(request.content)) or f"sends {request.api}"
    lane: Lane = "output" if request.api in ("Produce", "EndTxn") else "input"
    return Step(request.time, f"the application {actions}{result and ': '}{result}", lane, "to")


def _actions(content: Content) -> Iterator[str]:
    if content.commits_transaction is not None:
        yield f"{'commits' if content.commits_transaction else 'aborts'} its transaction"
    for batch in content.batches:
        yield f"writes {batch.records or 0} record{'s' * (batch.records != 1)} to {batch.topic}-{batch.partition}"
    for commit in content.offsets:
        yield f"commits offset {commit.offset} in {commit.topic}-{commit.partition}"


def _source_of(run: Run, output: DecodedRecord) -> DecodedRecord | None:
    """Return the input record from which an output record comes, or None if their words do not show that.

    It must be the one record that has the most of the output's words, among those words that only one input has.
    """
    assert run.behaviour is not None
    inputs = [
        record._replace(topic=run.actual(topic)) for topic in run.behaviour.inputs for record in run.records_of(topic)
    ]
    words = [words_of(record) for record in inputs]
    counts, wanted = Counter(word for each in words for word in each), {text for _, text in words_of(output)}
    scores = [len(wanted.intersection(word[1] for word in each if counts[word] == 1)) for each in words]
    best = max(scores, default=0)
    return inputs[scores.index(best)] if best and scores.count(best) == 1 else None


def _passes(request: Request, record: DecodedRecord) -> bool:
    return any(
        (row.topic, row.partition) == (record.topic, record.partition)
        and row.offset > record.offset
        and not row.error_code
        for row in request.content.offsets
    )


def _stores(run: Run, request: Request, record: DecodedRecord) -> bool:
    return any(
        (batch.topic, batch.partition) == (run.actual(record.topic), record.partition)
        and 0 <= batch.offset <= record.offset < batch.offset + (batch.records or 0)
        for batch in request.content.batches
    )
