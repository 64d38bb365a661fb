"""The timeline of a run. Each step has a lane for the diagram, and the one that explains a finding is marked."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import TYPE_CHECKING, Final, Literal

from klamm.control.declarations import Effect
from klamm.control.tracking.timeline import Entry, Event
from klamm.explore import decisive
from klamm.explore.behaviour import COMMITS, FETCHES, is_changelog
from klamm.explore.faults.in_the_log import ODD_KEY
from klamm.explore.history import requests_of, timeline_of
from klamm.explore.phrases import ERROR_LINE
from klamm.explore.verdicts import Verdict
from klamm.proxy.secrets import redact
from klamm.system.humanize import counted
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.control.requests.decoding import Request
    from klamm.explore.outputs import Expectation
    from klamm.explore.rules import Rule
    from klamm.explore.run import Run
    from klamm.observations.reader import FetchRow
    from klamm.schemas.record_json import DecodedRecord

Lane = Literal["input", "application", "dependency", "output"]

_STEPS_MAX: Final = 300
_SLOW_MS: Final = 1000
"""A response that takes longer than this has been held up by a fault."""
_OWN_EFFECTS: Final = (Effect.ADD_RULE, Effect.UNDO, Effect.OUTAGE, Effect.MOVE)
"""What a run does only to prepare its fault, or adds its own event for."""
_IN_THE_LOG: Final = {
    Effect.COMPACT: "klamm compacts {topic}",
    Effect.DELETE_RECORDS: "klamm deletes the records in {topic}",
    Effect.SEEK: "klamm sets the offsets of group {group} in {topic}",
}
_REQUESTS: Final[dict[str, tuple[str, Lane]]] = {
    "Produce": ("write", "output"),
    "EndTxn": ("end of the transaction", "output"),
    **dict.fromkeys([*COMMITS.split("|"), "*OffsetCommit"], ("commit", "input")),
    **dict.fromkeys([*FETCHES.split("|"), FETCHES], ("fetch", "input")),
}
"""The APIs that the timeline shows and their patterns in rules, each with its everyday name and its lane."""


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


def steps_of(run: Run, verdict: Verdict, records: Sequence[DecodedRecord], expectation: Expectation) -> list[Step]:
    """Return the timeline of a run whose verdict concerns these output records."""
    requests = requests_of(run.cluster, "|".join([*_REQUESTS, "OffsetFetch"]))
    lost_items = set()
    if verdict == Verdict.LOST:
        lost_items = {item for each in records for item in expectation.items_in(each)}
    cause, reason = _decisive_request(run, verdict, records, requests, expectation)
    steps = []  # until `_shortened`, their `seconds` hold the wall time in milliseconds
    for request in requests:
        if request is cause and not lost_items:
            steps.append(_request_step(request)._replace(decisive=reason))
        elif request.delivered or "Fetch" not in request.api:
            steps.append(_request_step(request))
    steps += [*_item_steps(run, lost_items), *_dependency_steps(run), *_entry_steps(run, verdict)]
    steps.sort(key=lambda step: int(step.seconds))
    return _shortened(steps)


def _decisive_request(
    run: Run, verdict: Verdict, records: Sequence[DecodedRecord], requests: Sequence[Request], expectation: Expectation
) -> tuple[Request | None, str]:
    """Return the request that explains a verdict, and how it does so."""
    if verdict == Verdict.READ_ABORTED:  # the aborted record is a copy, so no write is clearly its output
        fetch = decisive.uncommitted_fetch(requests, [*map(run.observer.actual, run.behaviour.inputs)])
        return fetch, "The consumer fetches with read_uncommitted, so it also gets aborted records."
    if verdict == Verdict.DUPLICATED and records:
        copies = expectation.copies_of(records[0], run.observer.output.get(records[0].topic, ()))
        writes = (
            decisive.storing_request(requests, each._replace(topic=run.observer.actual(each.topic))) for each in copies
        )
        # A write without a known offset has had no response, so it was the earlier one.
        return max(filter(None, writes), key=lambda each: each.time, default=None), "This write repeats a record."
    if verdict != Verdict.LOST or not records:
        return None, ""
    passed = passed_source(run, records, requests)
    if passed is None:
        return None, ""
    request, source = passed
    how = "This fetch skips" if request.api == "Fetch" else "This commit passes"
    return request, f"{how} offset {source.offset} of {source.topic}-{source.partition}, whose output is lost."


def passed_source(
    run: Run, lost: Sequence[DecodedRecord], requests: Sequence[Request]
) -> tuple[Request, DecodedRecord] | None:
    """Return the first request that has passed the input of a lost record, and that input."""
    between = [topic for topic in run.behaviour.internal if not is_changelog(topic)]
    sources = decisive.sources_of(lost, records_in(run, run.behaviour.inputs), records_in(run, between))
    passed = [(request, each) for each in sources if (request := decisive.passing_request(requests, each))]
    return min(passed, key=lambda pair: (pair[0].time, pair[1].offset), default=None)


def records_in(run: Run, topics: Sequence[str]) -> list[DecodedRecord]:
    """Return the records of some topics, with the names that the requests of this run have."""
    observer = run.observer
    return [each._replace(topic=observer.actual(topic)) for topic in topics for each in observer.records_of(topic)]


def _shortened(steps: Sequence[Step]) -> list[Step]:
    """Merge repeated steps, count seconds from the first one, and keep those nearest to the fault and its effect."""
    merged = []
    for _, group in groupby(steps, lambda step: step._replace(seconds=0)):
        first, *others = group
        text = f"{first.text} ({len(others) + 1} times)" if others else first.text
        merged.append(first._replace(seconds=round((first.seconds - steps[0].seconds) / 1000, 3), text=text))
    marked = [index for index, step in enumerate(merged) if step.decisive]
    marked += [index for index, step in enumerate(merged) if step.is_fault][:1] or [0]
    nearest = sorted(range(len(merged)), key=lambda index: min(abs(index - each) for each in marked))
    return [merged[index] for index in sorted(nearest[:_STEPS_MAX])]


# -- what klamm does, and what it notes about the application --


def _entry_steps(run: Run, verdict: Verdict) -> Iterator[Step]:
    judged_ms = run.judged_ms or math.inf
    exits = iter(run.processes.exits)
    rules = run.rules.by_id
    is_stopped = False
    crash = ""
    if verdict == Verdict.CRASHED:
        crash = "It crashes here."
    elif verdict == Verdict.STUCK and run.processes.is_crash_looping:
        crash = "It crashes here, and again after each restart."
    for entry in timeline_of(run.cluster):
        is_late = entry.time > judged_ms
        if entry.kind == "control":
            if not (entry.has_failed or entry.is_explained or entry.effect in _OWN_EFFECTS):
                yield _control_step(entry, is_cleanup=is_stopped or is_late)
        elif entry.kind == "fault":
            if entry.rule_id in rules:
                yield _hit_step(entry.time, rules[entry.rule_id])
            else:  # a test's own rule
                yield Step(entry.time, entry.text, is_fault=True)
        elif entry.event is Event.DEPENDENCY:
            yield Step(entry.time, entry.text, "dependency", is_fault=True)
        elif entry.event is Event.EXITED:
            text = entry.text + _error_in(next((each.lines for each in exits), []))
            yield Step(entry.time, text, is_fault=True, decisive=crash)
            crash = ""
        elif entry.event is Event.SIGNALLED:  # the ending stops the application in every run, which is no fault
            yield Step(entry.time, entry.text, is_fault=not is_late)
        else:
            yield Step(entry.time, entry.text, is_routine=entry.kind != "note")
        if entry.kind == "note":
            is_stopped = entry.event in (Event.EXITED, Event.SIGNALLED)


def _error_in(lines: Sequence[str]) -> str:
    """Return the exception with which a process's output ends, after a colon."""
    return f": {redact(lines[-1])[:200]}" if lines and ERROR_LINE.search(lines[-1]) else ""


def _control_step(entry: Entry, *, is_cleanup: bool) -> Step:
    """Describe a control in words. With `is_cleanup`, it only removes what a process has left behind."""
    arguments = {name: value for name, value in entry.arguments if value != "null" and name != "timeout"}
    match entry.effect:
        case Effect.WRITE if arguments.get("key") == ODD_KEY:
            what = "a record without a value"
            if "values" in arguments:
                what = "records with an odd or missing field"
            elif "value" in arguments:
                what = "an unparsable record"
            return Step(entry.time, f"klamm writes {what} to {entry.topic}", "input", is_fault=True)
        case Effect.WRITE if "transaction" in arguments:
            return Step(entry.time, f"records arrive in {entry.topic}, in a transaction", "input", is_fault=True)
        case Effect.WRITE:  # under pytest, the test itself may write them
            return Step(entry.time, f"records arrive in {entry.topic}", "input")
        case Effect.END_TRANSACTION if is_cleanup and arguments.get("commit") == "false":
            return Step(entry.time, "klamm aborts any open transaction", is_routine=True)
        case Effect.END_TRANSACTION:
            is_abort = arguments.get("commit") == "false"
            text = f"that transaction is {'aborted' if is_abort else 'committed'}"
            return Step(entry.time, text, "input", is_fault=is_abort)
        case Effect.EXPEL:
            text = f"klamm removes the members of group {entry.group}"
            return Step(entry.time, text, is_fault=not is_cleanup, is_routine=is_cleanup)
        case Effect.ADVANCE if "by" in arguments:
            return Step(entry.time, f"the cluster's clock advances by {arguments['by']}", is_routine=True)
        case Effect.START_NODES if "do" not in arguments:
            return Step(entry.time, "klamm starts the broker again", is_fault=True)
        case effect if effect in _IN_THE_LOG:
            text = _IN_THE_LOG[effect].format(topic=entry.topic or "all topics", group=entry.group)
            return Step(entry.time, text, "input", is_fault=effect is not Effect.SEEK)
    return Step(entry.time, entry._replace(arguments=tuple(arguments.items())).text, is_routine=True)


def _hit_step(time_ms: int, rule: Rule) -> Step:
    """Describe what one of the run's fault rules has done."""
    api = rule.keys["api"]
    request, lane = _REQUESTS.get(api, (f"{api} request", "application"))
    match rule.action:
        case "error":
            text = f"klamm refuses the {request} with {rule.keys['error']}"
        case "lose_response":
            text = f"klamm drops the response to the {request}"
        case "hold" if rule.keys["side"] == "response":
            text = f"klamm holds back the response to the {request}"
        case "hold":
            text = f"klamm holds back the {request}"
        case _:
            text = "klamm lets the transaction time out"
    return Step(time_ms, text, lane, is_fault=True)


# -- what the application does --


def _item_steps(run: Run, lost_items: set[str]) -> Iterator[Step]:
    attempts = run.feed.attempts
    first_lost = next((each for each in attempts if each.item in lost_items and not each.error), None)
    has_worked = False
    for attempt in attempts:
        step = Step(attempt.time_ms, f"the application acknowledges item {attempt.item}", "input", "to")
        refusal = f"the application does not acknowledge item {attempt.item}"
        if attempt is first_lost:
            step = step._replace(decisive="This item is acknowledged, but its output is lost.")
        elif attempt.error and has_worked:
            step = step._replace(text=refusal)
        elif attempt.error:  # the first attempts only wait for the service to start
            step = step._replace(text=f"{refusal} yet", is_routine=True)
        has_worked = has_worked or not attempt.error
        yield step


def _dependency_steps(run: Run) -> Iterator[Step]:
    """Yield the requests to the dependencies. Their content is left out, because it can have passwords."""
    for name, relay in run.relays.items():
        for exchange in relay.exchanges():
            text = f"the application sends a request to {name}"
            if exchange.response_ms is None:
                text += ": no response"
            yield Step(exchange.time_ms, text, "dependency", "to")


def _request_step(request: Request) -> Step:
    if "Fetch" in request.api:
        rows = [row for row in request.content.fetches if row.has_records]
        if not rows:
            starts = (f"{topic}-{index} from offset {at}" for (topic, index), at in request.fetch_offsets.items())
            return Step(request.time, f"the application fetches {', '.join(starts)}", "input", "to")
        text = f"the application receives {', '.join(map(_received, rows))}"
        return Step(request.response_time or request.time, text, "input", "from")
    text = f"the application {_action(request)}"
    if result := _result(request):
        text += f": {result}"
    _, lane = _REQUESTS[request.api]
    return Step(request.time, text, lane, "to")


def _result(request: Request) -> str:
    """Describe how a request has ended, or return "" for a prompt success."""
    errors = ", ".join(request.errors)
    if request.response_time is None:
        return "no response" if request.content.expects_response and not errors else errors
    took_ms = request.response_time - request.time
    if took_ms > _SLOW_MS:
        return f"{errors or 'succeeds'} after {took_ms / 1000:.1f} s"
    return errors


def _received(row: FetchRow) -> str:
    partition = f"{row.topic}-{row.partition}"
    if row.offset is None or row.end <= row.offset:
        return f"records from {partition}"
    offsets = f"offset {row.offset}" if row.end == row.offset + 1 else f"offsets {row.offset} to {row.end - 1}"
    return f"{offsets} of {partition}"


def _action(request: Request) -> str:
    content = request.content
    if content.commits_transaction is not None:
        return f"{'commits' if content.commits_transaction else 'aborts'} its transaction"
    if content.offsets:
        return "commits " + ", ".join(f"offset {row.offset} in {row.topic}-{row.partition}" for row in content.offsets)
    if content.batches:
        writes = (f"{counted(row.records or 0, 'record')} to {row.topic}-{row.partition}" for row in content.batches)
        return f"writes {', '.join(writes)}"
    return f"sends {request.api}"
