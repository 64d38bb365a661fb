"""The timeline of a run. Each step has a lane for the diagram, and the one that explains a finding is marked."""

from __future__ import annotations

import math
import re
from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import TYPE_CHECKING, Final, Literal

from klamm.control.tracking.timeline import Entry, Event
from klamm.explore import decisive
from klamm.explore.behaviour import COMMITS, FETCHES, is_changelog
from klamm.explore.faults.in_the_log import ODD_KEY
from klamm.explore.history import requests_of, timeline_of
from klamm.explore.verdicts import Verdict
from klamm.proxy.secrets import redact
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.control.requests.decoding import Request
    from klamm.explore.outputs import Expectation
    from klamm.explore.run import Run
    from klamm.observations.reader import Content, FetchRow
    from klamm.schemas.record_json import DecodedRecord

Lane = Literal["input", "application", "dependency", "output"]

_STEPS_MAX: Final = 300
_SLOW_MS: Final = 1000
"""A response that takes longer than this has been held up by a fault."""
_OWN_CONTROLS: Final = ("offsets", "records", "wait", "fault", "clear", "outage", "move")
"""The controls with which a run only watches or prepares its fault, and those for which it adds its own event."""
_IN_THE_LOG: Final = {
    "compact": "klamm compacts {topic}",
    "delete_records": "klamm deletes the records in {topic}",
    "seek": "klamm sets the offsets of group {group} in {topic}",
}
_ERROR: Final = re.compile("error|exception|panic|fatal", re.IGNORECASE)
_HIT: Final = re.compile(r"fault \d+ \((?P<name>.*?)\) hit (?P<api>\w+)")
_HITS: Final = {
    "refuse with ": "klamm refuses the {} with ",
    "lose the response": "klamm drops the response to the {}",
    "hold the request": "klamm holds back the {}",
    "hold the response": "klamm holds back the response to the {}",
    "let the transaction time out": "klamm lets the transaction time out",
}
"""How the names of the search's fault rules begin, each with the words that replace that beginning."""
_REQUESTS: Final[dict[str, tuple[str, Lane]]] = {
    "Produce": ("write", "output"),
    "EndTxn": ("end of the transaction", "output"),
    **dict.fromkeys(COMMITS.split("|"), ("commit", "input")),
    **dict.fromkeys(FETCHES.split("|"), ("fetch", "input")),
}
"""The APIs that the timeline shows, each with its everyday name and its lane."""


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
    requests = requests_of(run.cluster, "|".join([*_REQUESTS, "OffsetFetch"]))
    lost_items = {item for each in records if verdict == Verdict.LOST for item in expectation.items_in(each)}
    cause, reason = (None, "") if lost_items else _decisive_request(run, verdict, records, requests, expectation)
    # Until `_shortened`, `seconds` holds the wall time in milliseconds.
    steps = [
        _request_step(request)._replace(decisive=reason * (request is cause))
        for request in requests
        if request is cause or request.delivered or "Fetch" not in request.api
    ]
    steps += [*_item_steps(run, lost_items), *_dependency_steps(run), *_entry_steps(run, verdict)]
    steps.sort(key=lambda step: int(step.seconds))
    return _shortened(steps)


def _decisive_request(
    run: Run, verdict: str, records: Sequence[DecodedRecord], requests: Sequence[Request], expectation: Expectation
) -> tuple[Request | None, str]:
    """Return the request that explains a verdict, and how it does so."""
    assert run.behaviour is not None
    if verdict == Verdict.READ_ABORTED:  # the aborted record is a copy, so no write is clearly its output
        fetch = decisive.uncommitted_fetch(requests, [*map(run.actual, run.behaviour.inputs)])
        return fetch, "The consumer fetches with read_uncommitted, so it also gets aborted records."
    if verdict == Verdict.DUPLICATED and records:
        copies = expectation.copies_of(records[0], run.output.get(records[0].topic, ()))
        writes = (decisive.storing_request(requests, each._replace(topic=run.actual(each.topic))) for each in copies)
        # A write without a known offset has had no response, so it was the earlier one.
        return max(filter(None, writes), key=lambda each: each.time, default=None), "This write repeats a record."
    if verdict != Verdict.LOST or not records:
        return None, ""
    inputs, between = (
        [record._replace(topic=run.actual(topic)) for topic in topics for record in run.records_of(topic)]
        for topics in (run.behaviour.inputs, [each for each in run.behaviour.internal if not is_changelog(each)])
    )
    sources = decisive.sources_of(records, inputs, between)
    passed = [(request, each) for each in sources if (request := decisive.passing_request(requests, each))]
    if not passed:
        return None, ""
    request, source = min(passed, key=lambda pair: (pair[0].time, pair[1].offset))
    how = "This fetch skips" if request.api == "Fetch" else "This commit passes"
    return request, f"{how} offset {source.offset} of {source.topic}-{source.partition}, whose output is lost."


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


def _entry_steps(run: Run, verdict: str) -> Iterator[Step]:
    judged_ms, exits, is_stopped = run.judged_ms or math.inf, iter(run.exits), False
    has_crashes = verdict == Verdict.CRASHED or (verdict == Verdict.STUCK and run.is_crash_looping)
    again = ", and again after each restart" * (verdict == Verdict.STUCK)
    for entry in timeline_of(run.cluster):
        is_late = entry.time > judged_ms
        if entry.kind == "control":
            if not entry.has_failed and entry.control not in _OWN_CONTROLS:
                yield _control_step(entry, is_cleanup=is_stopped or is_late)
        elif entry.kind == "fault":
            yield _hit_step(entry)
        elif entry.event is Event.DEPENDENCY:
            yield Step(entry.time, entry.text, "dependency", is_fault=True)
        elif entry.event is Event.EXITED:
            text = entry.text + _error_in(next((each.lines for each in exits), []))
            yield Step(entry.time, text, is_fault=True, decisive=f"It crashes here{again}." * has_crashes)
            has_crashes = False
        elif entry.event is Event.SIGNALLED:  # the judge stops the application in every run, which is no fault
            yield Step(entry.time, entry.text, is_fault=not is_late)
        else:
            yield Step(entry.time, entry.text, is_routine=entry.kind != "note")
        if entry.kind == "note":
            is_stopped = entry.event in (Event.EXITED, Event.SIGNALLED)


def _error_in(lines: Sequence[str]) -> str:
    """Return the exception with which a process's output ends, after a colon."""
    return f": {redact(lines[-1])[:200]}" if lines and _ERROR.search(lines[-1]) else ""


def _control_step(entry: Entry, *, is_cleanup: bool) -> Step:
    """Describe a control in words. With `is_cleanup`, it only removes what a process has left behind."""
    arguments = {name: value for name, value in entry.arguments if value != "null" and name != "timeout"}
    match entry.control:
        case "produce" if arguments.get("key") == ODD_KEY:
            what = "an unparsable record" if "value" in arguments else "a record without a value"
            return Step(entry.time, f"klamm writes {what} to {entry.topic}", "input", is_fault=True)
        case "produce":  # under pytest, the test itself may write them
            text = f"records arrive in {entry.topic}{', in a transaction' * ('transaction' in arguments)}"
            return Step(entry.time, text, "input", is_fault="transaction" in arguments)
        case "end_transaction" if is_cleanup and arguments.get("commit") == "false":
            return Step(entry.time, "klamm aborts any open transaction", is_routine=True)
        case "end_transaction":
            is_abort = arguments.get("commit") == "false"
            text = f"that transaction is {'aborted' if is_abort else 'committed'}"
            return Step(entry.time, text, "input", is_fault=is_abort)
        case "expel":
            text = f"klamm removes the members of group {entry.group}"
            return Step(entry.time, text, is_fault=not is_cleanup, is_routine=is_cleanup)
        case "advance" if "by" in arguments:
            return Step(entry.time, f"the cluster's clock advances by {arguments['by']}", is_routine=True)
        case "end_outage":
            return Step(entry.time, "klamm starts the broker again", is_fault=True)
        case control if control in _IN_THE_LOG:
            text = _IN_THE_LOG[control].format(topic=entry.topic or "all topics", group=entry.group)
            return Step(entry.time, text, "input", is_fault=control != "seek")
    return Step(entry.time, entry._replace(arguments=tuple(arguments.items())).text, is_routine=True)


def _hit_step(entry: Entry) -> Step:
    """Describe what a fault rule has done. A test's own rule keeps the words of the cluster's report."""
    if (hit := _HIT.match(entry.text)) is None:
        return Step(entry.time, entry.text, is_fault=True)
    request, lane = _REQUESTS.get(hit["api"], (f"{hit['api']} request", "application"))
    known = next((name for name in _HITS if hit["name"].startswith(name)), "")
    text = _HITS[known].format(request) + hit["name"].removeprefix(known) if known else entry.text
    return Step(entry.time, text, lane, is_fault=True)


# -- what the application does --


def _item_steps(run: Run, lost_items: set[str]) -> Iterator[Step]:
    has_worked, reason = False, "This item is acknowledged, but its output is lost."
    for time_ms, item, error in run.attempts:
        has_worked |= not error
        if error:  # the first attempts only wait for the service to start
            text = f"the application does not acknowledge item {item}{'' if has_worked else ' yet'}"
            yield Step(time_ms, text, "input", "to", is_routine=not has_worked)
            continue
        text = f"the application acknowledges item {item}"
        yield Step(time_ms, text, "input", "to", decisive=reason * (item in lost_items))
        reason *= item not in lost_items


def _dependency_steps(run: Run) -> Iterator[Step]:
    """Yield the requests to the dependencies. Their content is left out, because it can have passwords."""
    for name, relay in run.relays.items():
        for exchange in relay.exchanges():
            text = f"the application sends a request to {name}{': no response' * (exchange.response_ms is None)}"
            yield Step(exchange.time_ms, text, "dependency", "to")


def _request_step(request: Request) -> Step:
    if "Fetch" in request.api:
        rows = [row for row in request.content.fetches if row.has_records]
        if not rows:
            starts = (f"{topic}-{index} from offset {at}" for (topic, index), at in request.fetch_offsets.items())
            return Step(request.time, f"the application fetches {', '.join(starts)}", "input", "to")
        text = f"the application receives {', '.join(map(_received, rows))}"
        return Step(request.response_time or request.time, text, "input", "from")
    result = ", ".join(request.errors)
    if request.response_time is None:
        result = result or "no response" * request.content.expects_response
    elif (took_ms := request.response_time - request.time) > _SLOW_MS:
        result = f"{result or 'succeeds'} after {took_ms / 1000:.1f} s"
    action = _action(request.content) or f"sends {request.api}"
    return Step(request.time, f"the application {action}{result and ': '}{result}", _REQUESTS[request.api][1], "to")


def _received(row: FetchRow) -> str:
    partition = f"{row.topic}-{row.partition}"
    if row.offset is None or row.end <= row.offset:
        return f"records from {partition}"
    offsets = f"offset {row.offset}" if row.end == row.offset + 1 else f"offsets {row.offset} to {row.end - 1}"
    return f"{offsets} of {partition}"


def _action(content: Content) -> str:
    if content.commits_transaction is not None:
        return f"{'commits' if content.commits_transaction else 'aborts'} its transaction"
    if content.offsets:
        return "commits " + ", ".join(f"offset {row.offset} in {row.topic}-{row.partition}" for row in content.offsets)
    writes = ", ".join(
        f"{row.records or 0} record{'s' * (row.records != 1)} to {row.topic}-{row.partition}" for row in content.batches
    )
    return writes and f"writes {writes}"
