"""Turns the errors that clients have got into likely causes.

An error is not a cause if it is a normal step of the protocol, or if the client has recovered from it. Errors are
*final* if a retry cannot help, as with a wrong password. The others are *transient*, and count only if the request log
shows no later success.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Hashable, Iterator, Sequence
from typing import TYPE_CHECKING, Final

from klamm.control.failure_rows import ErrorResponse, HttpError
from klamm.control.reporting import advice
from klamm.control.reporting.traffic import listed, partitions, served
from klamm.kproto import errors
from klamm.server.network.rejections import UNEXPLAINED, Problem, Rejection
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.control.engine_interface import ReportRow
    from klamm.control.reporting.overview import Overview
    from klamm.control.reporting.traffic import Traffic
    from klamm.control.results import LoggedRequest

_RECONNECTS: Final = frozenset({Problem.SESSION_EXPIRED, Problem.IDLE, Problem.CLOSED})
"""Problems after which a healthy client connects again."""
_CAUSES_MAX: Final = 5
_WRITES: Final = frozenset({"Produce", "OffsetCommit", "TxnOffsetCommit", "EndTxn"})
_BY_PARTITION: Final = frozenset({"Produce", "Fetch", "ShareFetch", "ListOffsets", "OffsetCommit", "TxnOffsetCommit"})
_MEMBERSHIP: Final = frozenset(
    {"UNKNOWN_MEMBER_ID", "ILLEGAL_GENERATION", "REBALANCE_IN_PROGRESS", "FENCED_MEMBER_EPOCH", "STALE_MEMBER_EPOCH"}
)
"""Errors at which a member simply rejoins. They matter only if they fail a commit."""
_RECOVERED: Final = _MEMBERSHIP | {
    "OUT_OF_ORDER_SEQUENCE_NUMBER", "UNKNOWN_PRODUCER_ID", "OFFSET_OUT_OF_RANGE", "BROKER_NOT_AVAILABLE",
    "ELIGIBLE_LEADERS_NOT_AVAILABLE",
}  # fmt: skip
"""Errors that Kafka does not call retriable, but from which clients recover by themselves."""
_HARMLESS: Final = re.compile(
    # steps of the protocol, and the companion of another partition's error
    r".*: (MEMBER_ID_REQUIRED|DUPLICATE_SEQUENCE_NUMBER|OPERATION_NOT_ATTEMPTED|.*(FETCH|SHARE)_SESSION_(?!LIMIT).*)"
    r"|(ApiVersions|.*Telemetry.*|LeaveGroup): .*"
    # the usual answers to "create it unless it exists", "delete it if it exists" and "does it exist?"
    r"|.*: (TOPIC_ALREADY_EXISTS|ELECTION_NOT_NEEDED)|(Delete|Describe|OffsetFetch).*: (UNKNOWN_TOPIC.*|.*_NOT_FOUND)"
    # `Diagnosis` explains a missing topic better
    r"|Metadata: UNKNOWN_TOPIC.*"
)


class _Error(NamedTuple):
    """The responses of one API to one client that had the same error. `last` is the latest of their rows."""

    api: str
    name: str
    places: list[str]
    message: str
    principal: str
    times: int
    last: ReportRow

    @property
    def topics(self) -> list[str]:
        """The topics of the partitions in `places`."""
        return [each.rpartition("-")[0] for each in self.places] if self.api in _BY_PARTITION else []


class ClientErrors:
    """Finds the causes in the report's `errors` and `served` rows.

    `injected` has the names of the errors that fault rules have injected. If `expects_refusals` is set, the test has
    made tokens expire, so clients are refused until they have new ones.
    """

    def __init__(
        self, rows: Sequence[ReportRow], http_served: Sequence[ReportRow], injected: Collection[str], *,
        expects_refusals: bool,
    ) -> None:  # fmt: skip
        self._rows, self._served, self._injected = rows, http_served, injected
        self._errors = _errors_of(rows)
        self._rejections = _grouped(rows, Rejection)
        self._reconnects = _RECONNECTS | ({Problem.LOGIN} if expects_refusals else set())
        self.topics: set[str] = set()
        """The topics that the causes are about."""

    def final(self) -> list[str]:
        """Return the causes that need no look at the request log."""
        causes = [
            _rejection_text(rows)
            for rows in self._rejections
            if rows[0]["facts"].problem not in UNEXPLAINED | self._reconnects
        ]
        causes += [self._error_text(each) for each in self._errors if not self._is_transient(each)]
        causes += [_http_text(rows) for rows in _grouped(self._rows, HttpError) if not self._has_succeeded(rows[-1])]
        return causes[:_CAUSES_MAX]

    async def transient(self, traffic: Traffic, overview: Overview, *, has_failed: bool) -> list[str]:
        """Return the causes for the errors that a client has not recovered from."""
        causes = []
        for rows in self._rejections:
            last, problem = rows[-1], rows[-1]["facts"].problem
            if problem in self._reconnects and (has_failed or problem is Problem.CLOSED):
                apis = [last["api"]] if last["api"] != "connection" else _apis_after(last["facts"])
                later = [each for each in await traffic.of(*apis) if _is_later(each, last)]
                if not any(each["response"] and not each["errors"] for each in later):
                    causes.append(_rejection_text(rows))
        for error in filter(self._is_transient, self._errors):
            if error.name == "OFFSET_OUT_OF_RANGE" and error.name not in self._injected:
                causes += self._out_of_range(error, await traffic.of(error.api), overview)
            # A single error on a lookup or a read is usually the first half of a retry.
            elif error.times > 1 or error.api in _WRITES or (has_failed and error.name in self._injected):
                later = [each for each in await traffic.of(error.api) if _is_later(each, error.last)]
                if not any(_is_success(each, error) for each in later):
                    causes.append(self._error_text(error))
        return causes[:_CAUSES_MAX]

    def unexplained(self, *, least: int) -> list[str]:
        """Describe the connections that ended without a reason, if `least` of them have ended in the same way."""
        return [
            _rejection_text(rows)
            for rows in self._rejections
            if rows[0]["facts"].problem in UNEXPLAINED and len(rows) >= least
        ]

    def _is_transient(self, error: _Error) -> bool:
        is_retriable = errors.info(getattr(errors, error.name, errors.UNKNOWN_SERVER_ERROR)).retriable
        # A refused batch is lost, even if later ones succeed.
        return is_retriable or error.name in _RECOVERED or (error.name in self._injected and error.api != "Produce")

    def _has_succeeded(self, row: ReportRow) -> bool:
        """Return whether a later HTTP request has succeeded where this one has failed."""
        failed: HttpError = row["facts"]
        if failed.status == 404 and (failed.method == "DELETE" or failed.path.startswith(("/config", "/mode"))):
            return True  # a cleanup, or a subject that inherits its settings
        for each in self._served:
            service, method, path = each["request"]
            # A serializer may look a schema up before it registers it.
            is_registered = failed.status == 404 and _subject_of(path) == _subject_of(failed.path) != ""
            is_repeated = (method, path) == (failed.method, failed.path) and failed.status not in (409, 422)
            if service == failed.service and each["time"] >= row["time"] and (is_registered or is_repeated):
                return True
        return False

    def _out_of_range(self, error: _Error, fetches: Sequence[LoggedRequest], overview: Overview) -> Iterator[str]:
        """Describe a fetch outside the log, unless the consumer has gone on to read that partition."""
        own = [each for each in fetches if each["client_id"] == error.last["client_id"]]
        read = {key for each in own if _is_later(each, error.last) for key in served(each)}
        ranges = {key: each for topic in overview.topics.values() for key, each in topic.ranges.items()}
        for each in reversed([each for each in own if error.name in each["errors"]]):
            for key, row in partitions(each["request"]):
                start, end = ranges.get(key, (0, 0))
                # After a reset, a consumer is ahead of its empty topic, and misses nothing.
                if f"{key[0]}-{key[1]}" in error.places and key not in read and end:
                    self.topics.add(key[0])
                    yield (
                        f"Consumer {each['client_id']} has got OFFSET_OUT_OF_RANGE for offset {row['fetch_offset']} of "
                        f"{key[0]}-{key[1]}, which now begins at {start} and ends at {end}. "
                        f"{advice.FOR_ERROR[error.name]}"
                    )
                    return

    def _error_text(self, error: _Error) -> str:
        self.topics.update(error.topics)
        subject = (
            f" for topic {listed(error.topics)}" if error.topics else error.places and f" for {listed(error.places)}"
        )
        requests = f"{error.times} {error.api} request{'s' * (error.times != 1)}"
        client = f"{error.last['client_id']}{error.principal and ' as '}{error.principal}"
        what = advice.FOR_ERROR.get(f"{error.api}: {error.name}") or advice.FOR_ERROR.get(error.name, "")
        message = f" ({error.message})" if error.message else ""
        if error.name in self._injected:
            message, what = "", "A fault rule injects that error."
        elif not what and not message and hasattr(errors, error.name):
            what = errors.info(getattr(errors, error.name)).message
        return f"{requests}{subject or ''}, from client {client}, failed with {error.name}{message}. {what}".rstrip()


def _errors_of(rows: Sequence[ReportRow]) -> list[_Error]:
    found: dict[Hashable, _Error] = {}
    for row in rows:
        if not isinstance(facts := row["facts"], ErrorResponse):
            continue
        api = row["api"]
        for name in dict.fromkeys(each.name for each in facts.errors):
            if _HARMLESS.fullmatch(f"{api}: {name}") or (name in _MEMBERSHIP and api not in _WRITES):
                continue
            own = [each for each in facts.errors if each.name == name]
            before = found.get(key := (api, name, row["client_id"], facts.principal))
            places = dict.fromkeys([*(before.places if before else ()), *(each.where for each in own if each.where)])
            times = before.times + 1 if before else 1
            found[key] = _Error(api, name, list(places), own[0].message or "", facts.principal, times, row)
    return list(found.values())


def _grouped(rows: Sequence[ReportRow], kind: type) -> list[list[ReportRow]]:
    """Return the rows whose facts are of that kind, grouped by those facts."""
    groups: dict[Hashable, list[ReportRow]] = {}
    for row in rows:
        if isinstance(row["facts"], kind):
            groups.setdefault((row["facts"], row["api"], row.get("place")), []).append(row)
    return list(groups.values())


def _apis_after(rejection: Rejection) -> list[str]:
    """Return the APIs whose success shows that a client has recovered from a closed connection.

    If a request was the reason, the client can still look up metadata, so that proves nothing.
    """
    work = ["Produce", "Fetch", "ShareFetch", "Heartbeat", "ConsumerGroupHeartbeat"]
    return work if rejection.problem is Problem.CLOSED else [*work, "Metadata"]


def _is_later(request: LoggedRequest, row: ReportRow) -> bool:
    return bool(request["client_id"] == row["client_id"] and (request["response_time"] or 0) >= row["time"])


def _is_success(request: LoggedRequest, error: _Error) -> bool:
    is_about = not error.topics or not set(error.topics).isdisjoint(request["topics"])
    return is_about and request["response"] is not None and error.name not in request["errors"]


def _subject_of(path: str) -> str:
    return path.partition("/subjects/")[2].partition("/")[0]


def _times(rows: Sequence[ReportRow]) -> str:
    return f" ({len(rows)} times)" * (len(rows) > 1)


def _rejection_text(rows: Sequence[ReportRow]) -> str:
    row, rejection = rows[-1], rows[-1]["facts"]
    client = f"client {rejection.client_id}" if rejection.client_id else "a client"
    subject = f"connection from {client} to {row['place']}" if "place" in row else f"{row['api']} request from {client}"
    return (
        f"A {subject} has failed{_times(rows)}: {rejection}. {advice.FOR_PROBLEM.get(rejection.problem, '')}".rstrip()
    )


def _http_text(rows: Sequence[ReportRow]) -> str:
    service, method, path, status, message = rows[-1]["facts"]
    what = advice.FOR_STATUS.get(status, "")
    return (
        f"The {service} has refused {method} {path} with {status}{_times(rows)}: {message.rstrip('.')}. {what}".rstrip()
    )
