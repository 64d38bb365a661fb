"""The `report` control: collects the parts of the report, and formats them as text."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final

from klamm.control.declarations import Effect
from klamm.control.disruptions.certificates import Rotations
from klamm.control.reporting.overview import disturbed_nodes
from klamm.control.tracking.failure_log import recorded_rows
from klamm.control.tracking.failure_rows import ErrorResponse, HttpError
from klamm.control.tracking.timeline import Entry, Timeline, failed_waits
from klamm.proxy.secrets import redact
from klamm.server.network.rejections import UNEXPLAINED, Problem
from klamm.system.humanize import counted
from klamm.system.plain_text import plain

if TYPE_CHECKING:
    from klamm.control import results
    from klamm.control.call import ControlCall, ControlledCluster
    from klamm.control.engine_interface import ReportRow
    from klamm.control.scopes import Scope

_SHOWN: Final = 20
"""The maximum number of errors, events, warnings and fault rules in a report. The latest ones are shown."""
_TIMELINE_SHOWN: Final = 50
_PARTITIONS_SHOWN: Final = 8
_OBSERVING_S: Final = 5.0
"""The time limit for the observations. A broker's full request log takes about a second."""
_NORMAL_ERRORS: Final = frozenset(
    {
        "MEMBER_ID_REQUIRED", "REBALANCE_IN_PROGRESS", "COORDINATOR_LOAD_IN_PROGRESS", "COORDINATOR_NOT_AVAILABLE",
        "CONCURRENT_TRANSACTIONS", "ApiVersions: UNSUPPORTED_VERSION", "Metadata: LEADER_NOT_AVAILABLE",
    }
)  # fmt: skip
"""The error codes that are normal steps of the protocol, some only for one API."""
_INTERNAL_KEYS: Final = frozenset({"id", "facts", "kind", "place", "injected", "is_recovered"})
_CATCH_UP_SHARE: Final = 0.3
"""The share of its time that the report may spend on catching up. It needs the rest to describe the cluster."""


async def report(call: ControlCall, *, since: int | None, hides_hits: bool = False) -> results.Report:
    """Return the report. `hides_hits` says that the test does not get the state of the fault rules from it."""
    result = await report_of(call, since or 0)
    if result["faults"] and not hides_hits:
        from klamm.control.disruptions.fault_ledger import FaultLedger

        call.cluster.singleton(FaultLedger).note_shown(rule["id"] for rule in result["faults"])
    return result


async def report_of(call: ControlCall, since: int, scope: Scope | None = None) -> results.Report:
    """Return the report for the time after `since`. For a `scope`, it omits the controls and notes of other tests."""
    cluster = call.cluster
    recorded = await recorded_rows(cluster, since)
    timeline = cluster.singleton(Timeline)
    first_ms = max(since, timeline.reset_ms)
    faults: list[results.RuleState] = []
    if "faults" in cluster.repeated:
        from klamm.control.disruptions.fault_ledger import FaultLedger
        from klamm.control.reporting.injections import mark_injected

        ledger = cluster.singleton(FaultLedger)
        faults = await ledger.describe_since(cluster, since)
        recorded["errors"] = mark_injected(recorded["errors"], ledger, first_ms)
    own = [each for each in timeline.entries if not (scope and each.scope) or scope.is_related(each.scope)]
    entries = _timeline(cluster, own, since, recorded["events"])
    warnings = _merged(recorded["warnings"])
    result: results.Report = {
        "causes": [],
        "observations": [],
        "timeline": [{"time": each.time, "kind": each.kind, "text": each.text} for each in entries],
        "topics": [],
        "groups": [],
        "errors": [],
        "events": _entries(recorded["events"])[-_SHOWN:],
        "warnings": [{**row, "text": redact(row["text"])} for row in warnings[-_SHOWN:]],
        "faults": faults,
        "text": "",
    }
    has_requests, doubts = False, list[str]()
    if call.timeout_s:
        doubts = await _catch_up(call)
        has_requests = await _diagnose(call, result, own, since, recorded, doubts)
    waits = failed_waits(each for each in entries if each.is_after(first_ms))
    errors = _merged(_listed_errors(recorded, has_failed=waits.has_failed))
    result["errors"] = errors[-_SHOWN:]
    lines = [*_lines(result, len(errors), len(warnings)), *doubts]
    if down := [str(node_id) for node_id, node in cluster.nodes.items() if not node.is_ready]:
        lines.append(f"nodes that are not running: {', '.join(down)}")
    disturbed = [f"node {node_id} is {state}" for node_id, state in disturbed_nodes(cluster).items()]
    if cluster.singleton(Rotations).expiry is not None:
        disturbed.append("the brokers present an expired certificate")
    lines += disturbed
    has_activity = bool(disturbed or has_requests or entries)
    if has_activity or doubts or down or result["causes"] or errors or result["warnings"] or faults:
        result["text"] = "\n".join(map(plain, lines))
    return result


async def timeline_entries(call: ControlCall) -> list[Entry]:
    """Return the report's timeline as typed entries, for klamm's own use."""
    events = (await recorded_rows(call.cluster, 0))["events"]
    return _timeline(call.cluster, call.cluster.singleton(Timeline).entries, 0, events)


def _timeline(
    cluster: ControlledCluster, own: Iterable[Entry], since_ms: int, events: Sequence[ReportRow]
) -> list[Entry]:
    """Merge the controls and notes in `own` with the group events and fault hits, after `since_ms`."""
    entries = [each for each in own if each.is_after(since_ms)]
    entries += [Entry(row["time"], "group", row["text"]) for row in events]
    if "faults" in cluster.repeated:
        from klamm.control.disruptions.fault_ledger import FaultLedger

        entries += [hit for hit in cluster.singleton(FaultLedger).hits if hit.time > since_ms]
    group_times = {each.time for each in entries if each.kind == "group"}

    def place(entry: Entry) -> tuple[int, int]:
        # A client can repeat a refused JoinGroup within the same millisecond.
        precedes_its_retry = entry.kind == "fault" and entry.time in group_times
        return entry.time, 0 if precedes_its_retry else 1

    return sorted(entries, key=place)


async def _catch_up(call: ControlCall) -> list[str]:
    """Catch up with all partitions, and return the warnings as lines of the report.

    They are not warnings of the control, because the pytest plugin also takes a report before each reset.
    """
    from klamm.control.catching_up import finders
    from klamm.control.catching_up.barrier import catch_up

    waiting = call.cluster.new_call(_CATCH_UP_SHARE * call.timeout_s)
    await catch_up(waiting, finders.all_available)
    return [each.text for each in waiting.findings]


async def _diagnose(
    call: ControlCall,
    result: results.Report,
    own: Sequence[Entry],
    since_ms: int,
    recorded: Mapping[str, list[ReportRow]],
    doubts: list[str],
) -> bool:
    """Add the topics, groups, causes and observations, and add to `doubts` what is missing from them.

    Returns whether a client has sent a request after `since_ms`.
    """
    from klamm.control.reporting.causes import Diagnosis
    from klamm.control.reporting.client_errors import ClientErrors
    from klamm.control.reporting.observing import observations
    from klamm.control.reporting.overview import LastFailure, limited_step, take_overview
    from klamm.control.reporting.recoveries import Recoveries
    from klamm.control.reporting.reset_effects import ResetErrors, changed_topics
    from klamm.control.reporting.traffic import Traffic
    from klamm.control.requests.listing import last_request_ms

    timeline, overview = call.cluster.singleton(Timeline), await take_overview(call)
    doubts += overview.omissions()
    result["topics"] = [
        {"topic": name, "partitions": each.partition_count, "records": each.records, "is_automatic": each.is_automatic}
        for name, each in overview.topics.items()
    ]
    result["groups"] = [
        {**offsets, "state": group.state, "members": len(group.members)} for group, offsets in overview.groups.values()
    ]
    first_ms, has_requests = max(since_ms, timeline.reset_ms), False
    failure = call.cluster.singleton(LastFailure)
    is_recent = not timeline.has_moved_on and failure.began_ms > (since_ms or timeline.reset_ms)
    if failure.overview is not None and is_recent:
        overview = failure.overview
    is_before_reset = overview.time_ms < timeline.reset_ms  # the reset has cleared the request log
    entries = [each for each in own if each.is_after(since_ms if is_before_reset else first_ms)]
    rows, served = ([row for row in recorded[kind] if row["time"] <= overview.time_ms] for kind in ("errors", "served"))
    expects_refusals = any(each.effect is Effect.EXPIRE_TOKENS for each in entries)
    traffic = Traffic(call, first_ms, overview.time_ms)
    rows = [dict(row) if isinstance(row["facts"], ErrorResponse) else row for row in rows]  # the list keeps all errors
    async with limited_step(call):
        await ResetErrors(call.cluster, traffic).remove_from(rows)
    recoveries = Recoveries(traffic, served, recorded["logins"], expects_refusals=expects_refusals)
    errors = ClientErrors(rows, recoveries, failed_waits(entries))
    async with limited_step(call):
        await errors.drop_recovered()
        await errors.add_owners(traffic)
    diagnosis = Diagnosis(errors, overview, entries, traffic)
    async with limited_step(call):
        await diagnosis.check_retries()
    diagnosis.check_state()
    async with limited_step(call):
        has_requests = (await last_request_ms(call) or 0) >= first_ms + 1
        if not is_before_reset:
            await diagnosis.check_requests(has_requests=has_requests)
            if _is_log_complete(call.cluster, first_ms, served):
                has_http = bool(served) or any(isinstance(row["facts"], HttpError) for row in rows)
                events = [row for row in recorded["events"] if row["time"] <= overview.time_ms]
                await diagnosis.check_missing_steps(events, has_requests=has_requests, has_http=has_http)
    result["causes"] = diagnosis.causes
    if not is_before_reset:
        async with limited_step(call):  # last, because such a topic must not end the search for other causes
            result["causes"] += await changed_topics(call, overview)
    if has_requests:
        async with limited_step(call, _OBSERVING_S):
            result["observations"] = await observations(call, since_ms)
    return has_requests


def _is_log_complete(cluster: ControlledCluster, since_ms: int, served: Sequence[ReportRow]) -> bool:
    """Return whether the request log has seen all clients. A crashed broker's log is lost, and REST is not logged."""
    has_crashed = any(not node.is_ready and node.serving.node_id not in cluster.down for node in cluster.brokers)
    requests = [row["request"] for row in served]
    uses_rest = any(service == "REST API" for service, *_ in requests)
    return not has_crashed and not uses_rest and cluster.unsaved_ms <= since_ms


def _listed_errors(recorded: Mapping[str, list[ReportRow]], *, has_failed: bool) -> Iterator[ReportRow]:
    """Yield the rows for `errors`, which is empty for a healthy client."""
    for row in recorded["errors"]:
        if isinstance(facts := row["facts"], HttpError):
            from klamm.control.reporting.recoveries import is_lookup, is_settled

            if not is_settled(row, recorded["served"]) and (has_failed or not is_lookup(facts)):
                yield row
        elif not _is_normal(row) and not row.get("is_recovered"):
            yield row


def _is_normal(row: ReportRow) -> bool:
    if not isinstance(facts := row["facts"], ErrorResponse):
        return getattr(facts, "problem", None) in {*UNEXPLAINED, Problem.IDLE, Problem.SESSION_EXPIRED}
    # klamm's commands check whether a user or group exists, and print their own error if it has to.
    is_own_lookup = row["client_id"] == "klamm" and "Describe" in row["api"]
    return all(
        name not in row.get("injected", ())
        and (not _NORMAL_ERRORS.isdisjoint((name, f"{row['api']}: {name}")) or (is_own_lookup and "NOT_FOUND" in name))
        for name, _, _ in facts.errors
    )


def _entries(rows: Sequence[ReportRow]) -> list[Any]:
    """Return rows as `ReportEntry`, without the keys that only klamm itself needs."""
    return [{key: each for key, each in row.items() if key not in _INTERNAL_KEYS} for row in rows]


def _merged(rows: Iterable[ReportRow]) -> list[results.ReportEntry]:
    """Merge rows that have the same text. Only the last such row is kept, and its `count` says how many there were."""
    last: dict[str, ReportRow] = {}
    for row in rows:
        last[row["text"]] = {**row, "count": last.pop(row["text"], {"count": 0})["count"] + 1}
    return _entries(list(last.values()))


# -- the text --


def _lines(result: results.Report, error_count: int, warning_count: int) -> Iterator[str]:
    timeline, faults = result["timeline"], result["faults"]
    sections: list[tuple[str, list[str], int]] = [
        ("likely causes", [f"- {cause}" for cause in result["causes"]], 0),
        ("observations", [f"- {each['text']}" for each in result["observations"]], 0),
        (
            "timeline of controls, faults and events of groups",
            [*map(_line, timeline[-_TIMELINE_SHOWN:])],
            len(timeline),
        ),
        ("topics now, counting only committed records", [*map(_topic_line, result["topics"])], 0),
        ("groups now", [*map(_group_line, result["groups"])], 0),
        ("requests with errors", [*map(_line, result["errors"])], error_count),
        ("warnings", [*map(_line, result["warnings"])], warning_count),
        ("fault rules", [row["text"] for row in faults[-_SHOWN:]], len(faults)),
    ]
    for title, lines, total in sections:
        if lines:
            excerpt = f" (the last {len(lines)} of {total})" if total > len(lines) else ""
            yield f"{title}{excerpt}:"
            yield from (f"  {line}" for line in lines)


def _line(row: results.ReportEntry | results.TimelineEntry) -> str:
    """Format a row as a line that begins with its time in UTC."""
    seconds, ms = divmod(row["time"] % 86_400_000, 1000)
    repeated = "" if (count := row.get("count", 1)) == 1 else f" ({count} times)"
    return f"{seconds // 3600:02}:{seconds // 60 % 60:02}:{seconds % 60:02}.{ms:03} {row['text']}{repeated}"


def _topic_line(row: results.TopicSummary) -> str:
    counts = f"{counted(row['records'], 'record')} in {counted(row['partitions'], 'partition')}"
    return f"{row['topic']}: {counts}{', created automatically' * row['is_automatic']}"


def _group_line(row: results.GroupSummary) -> str:
    partitions = sorted(row["partitions"], key=lambda each: not each["lag"])
    places = [
        f"{each['topic']}-{each['partition']} "
        + ("has no commit" if each["offset"] is None else f"at offset {each['offset']}")
        + f", ends at {each['end']}"
        for each in partitions[:_PARTITIONS_SHOWN]
    ]
    if len(partitions) > _PARTITIONS_SHOWN:
        places.append(f"{len(partitions) - _PARTITIONS_SHOWN} more partitions")
    return "; ".join(
        [f"{row['group']}: {row['state']}, {counted(row['members'], 'member')}, lag {row['lag']}", *places]
    )
