"""Turns the errors that clients have got into likely causes.

An error is not a cause if it is a normal step of the protocol, or if the client has recovered from it. Errors are
*transient* if clients retry them, and count only if the request log shows no later success. The others are *final*, as
with a wrong password, and count unless `recoveries.py` finds that the refusal has ended.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Hashable, Iterator, Sequence
from typing import TYPE_CHECKING, Final

from klamm.client import groups
from klamm.control.reporting import advice
from klamm.control.reporting.recoveries import is_later, is_lookup, is_settled, topic_of
from klamm.control.reporting.traffic import listed
from klamm.control.tracking.failure_rows import ErrorResponse, HttpError
from klamm.kproto import errors
from klamm.server.network.rejections import UNEXPLAINED, Problem, Rejection
from klamm.system.humanize import counted
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.control.engine_interface import ReportRow
    from klamm.control.reporting.overview import Overview
    from klamm.control.reporting.recoveries import Recoveries
    from klamm.control.reporting.traffic import Traffic
    from klamm.control.requests.decoding import Request
    from klamm.control.tracking.timeline import FailedWaits
    from klamm.observations.reader import Content

_RECONNECTS: Final = frozenset({Problem.SESSION_EXPIRED, Problem.IDLE, Problem.CLOSED})
"""Problems after which a healthy client connects again."""
_CAUSES_MAX: Final = 5
_ID_MAX: Final = 300
_WRITES: Final = frozenset({"Produce", "OffsetCommit", "TxnOffsetCommit", "EndTxn"})
_BY_PARTITION: Final = frozenset(
    {"Produce", "Fetch", "ShareFetch", "ShareAcknowledge", "ListOffsets", "OffsetCommit", "TxnOffsetCommit"}
)
_CLIENT_TYPES: Final = {
    "JoinGroup": groups.CLASSIC,
    "ConsumerGroupHeartbeat": groups.CONSUMER,
    "ShareGroupHeartbeat": groups.SHARE,
    "StreamsGroupHeartbeat": groups.STREAMS,
}
"""The type of a client, by the API with which it joins its group."""
_BY_TOPIC: Final = frozenset({"Metadata", "CreateTopics", "DeleteTopics", "CreatePartitions"})
MEMBERSHIP_ERRORS: Final = frozenset(
    {"UNKNOWN_MEMBER_ID", "ILLEGAL_GENERATION", "REBALANCE_IN_PROGRESS", "FENCED_MEMBER_EPOCH", "STALE_MEMBER_EPOCH"}
)
"""Errors at which a member simply rejoins. They matter only if they fail a commit."""
_RECOVERED: Final = MEMBERSHIP_ERRORS | {
    "OUT_OF_ORDER_SEQUENCE_NUMBER", "UNKNOWN_PRODUCER_ID", "OFFSET_OUT_OF_RANGE", "BROKER_NOT_AVAILABLE",
    "ELIGIBLE_LEADERS_NOT_AVAILABLE",
}  # fmt: skip
"""Errors that Kafka does not call retriable, but from which clients recover by themselves."""
_HARMLESS: Final = re.compile(
    # steps of the protocol, and the companion of another partition's error
    r".*: (MEMBER_ID_REQUIRED|DUPLICATE_SEQUENCE_NUMBER|OPERATION_NOT_ATTEMPTED|.*(FETCH|SHARE)_SESSION_(?!LIMIT).*)"
    r"|(ApiVersions|.*Telemetry.*|LeaveGroup): .*"
    # the usual answers to "create it unless it exists", "delete it if it exists" and "does it exist?"
    r"|.*: (TOPIC_ALREADY_EXISTS|ELECTION_NOT_NEEDED)|(Delete|.*Describe|OffsetFetch).*: (UNKNOWN_TOPIC.*|.*_NOT_FOUND)"
    # `Diagnosis` explains a missing topic better
    r"|Metadata: UNKNOWN_TOPIC.*"
)


class _Error(NamedTuple):
    """The responses of one API to one client that had the same error. `last` is the latest of their rows.

    `owner` is the requests' group or transactional id, as in "group billing", if the responses do not name it.
    """

    api: str
    name: str
    places: list[str]
    message: str
    principal: str
    times: int
    last: ReportRow
    is_injected: bool
    owner: str = ""
    group_ids: Sequence[str] = ()

    @property
    def topics(self) -> list[str]:
        """The topics of the partitions in `places`."""
        return [each.rpartition("-")[0] for each in self.places] if self.api in _BY_PARTITION else []

    @property
    def resources(self) -> list[str]:
        """The topic, group or transactional id of each of the `places`."""
        return self.topics or self.places


class ClientErrors:
    """Finds the causes in the report's `errors` rows. Call `drop_recovered` first."""

    def __init__(self, rows: Sequence[ReportRow], recoveries: Recoveries, waits: FailedWaits) -> None:
        self._rows, self._recoveries, self.waits = rows, recoveries, waits
        self._errors = _errors_of(rows)
        self._rejections = _grouped(rows, Rejection)
        self._reconnects = _RECONNECTS | ({Problem.LOGIN} if recoveries.expects_refusals else set())
        self.topics: set[str] = set()
        """The topics that the causes are about."""
        self.elsewhere: set[str] = set()
        """The causes that are only about topics that the test has not waited for."""

    async def drop_recovered(self) -> None:
        """Forget the refusals that have ended. The rows of such connections get the key `is_recovered`."""
        for rows in list(self._rejections):
            if await self._recoveries.has_connected(rows[-1]):
                self._rejections.remove(rows)
                for row in rows:
                    row["is_recovered"] = True
        self._errors = [left for each in self._errors if (left := await self._still_refused(each))]

    async def add_owners(self, traffic: Traffic) -> None:
        """Look up the group or transactional id of the refused requests, because most responses omit it."""
        for index, error in enumerate(self._errors):
            is_about_owner = error.name.startswith(("GROUP_", "TRANSACTIONAL_ID_"))
            if not _is_transient(error) and (not error.places or (error.topics and is_about_owner)):
                contents = [each.content for each in await _requests_with(error, traffic)]
                owner = listed(filter(None, (_owner(each, error.name) for each in contents)))
                self._errors[index] = error._replace(owner=owner, group_ids=[each.group_id for each in contents])

    async def _still_refused(self, error: _Error) -> _Error | None:
        """Return the error with only the places where it still applies, or None if there is none."""
        if error.name == "SASL_AUTHENTICATION_FAILED":
            return None if await self._recoveries.has_logged_in(error.last) else error
        if not error.name.endswith("_AUTHORIZATION_FAILED"):
            return error
        left = [
            place
            for place, resource in zip(error.places or [""], error.resources or [""], strict=True)
            # A refused batch is lost, so the awaited topic lacks it even if later ones succeed.
            if (error.api == "Produce" and resource in self.waits.topics)
            or not await self._recoveries.is_allowed(error.last, error.name, resource)
        ]
        return error._replace(places=[*filter(None, left)]) if left else None

    def final(self, overview: Overview) -> list[str]:
        """Return the causes for the errors that clients do not retry."""
        causes = [
            _rejection_text(rows)
            for rows in self._rejections
            if rows[0]["facts"].problem not in UNEXPLAINED | self._reconnects
        ]
        causes += [
            self._error_text(each, _wrong_group_type(each, overview))
            for each in self._errors
            if not _is_transient(each)
        ]
        for rows in _grouped(self._rows, HttpError):
            topics = [*filter(None, [topic_of(error := rows[-1]["facts"])])]
            # A failed lookup is evidence only if the test then misses something that may depend on it.
            is_harmless = is_lookup(error) and (not self.waits.has_failed or self._is_elsewhere(topics))
            if not is_harmless and not is_settled(rows[-1], self._recoveries.served):
                causes.append(self._about(topics, _http_text(rows)))
        return sorted(dict.fromkeys(causes), key=self.elsewhere.__contains__)[:_CAUSES_MAX]

    async def transient(self, traffic: Traffic, overview: Overview) -> list[str]:
        """Return the causes for the errors that a client has not recovered from."""
        causes, has_failed = [], self.waits.has_failed
        for rows in self._rejections:
            last, problem = rows[-1], rows[-1]["facts"].problem
            if problem in self._reconnects and (has_failed or problem is Problem.CLOSED):
                apis = [last["api"]] if last["api"] != "connection" else _apis_after(last["facts"])
                later = [each for each in await traffic.of(*apis) if is_later(each, last)]
                if not any(each.has_response and not each.errors for each in later):
                    causes.append(_rejection_text(rows))
        for error in filter(_is_transient, self._errors):
            if error.name == "OFFSET_OUT_OF_RANGE" and not error.is_injected:
                causes += self._out_of_range(error, await traffic.of(error.api), overview)
            # A single error on a lookup or a read is usually the first half of a retry.
            elif error.times > 1 or error.api in _WRITES or (has_failed and error.is_injected):
                later = [each for each in await traffic.of(error.api) if is_later(each, error.last)]
                if not any(_is_success(each, error) for each in later):
                    causes.append(self._error_text(error, await _commit_after_leaving(error, traffic)))
        return causes[:_CAUSES_MAX]

    def unexplained(self, *, least: int) -> list[str]:
        """Describe the connections that ended without a reason, if `least` of them have ended in the same way."""
        return [
            _rejection_text(rows)
            for rows in self._rejections
            if rows[0]["facts"].problem in UNEXPLAINED and len(rows) >= least
        ]

    def _is_elsewhere(self, topics: Collection[str]) -> bool:
        return bool(topics and self.waits.topics) and set(topics).isdisjoint(self.waits.topics)

    def _about(self, topics: Collection[str], cause: str) -> str:
        """Note which topics a cause is about, and return it."""
        if self._is_elsewhere(topics):
            self.elsewhere.add(cause)
        return cause

    def _out_of_range(self, error: _Error, fetches: Sequence[Request], overview: Overview) -> Iterator[str]:
        """Describe a fetch outside the log, unless the consumer has gone on to read that partition."""
        own = [each for each in fetches if each.client_id == error.last["client_id"]]
        read = {key for each in own if is_later(each, error.last) for key in each.delivered}
        ranges = {key: each for topic in overview.topics.values() for key, each in topic.ranges.items()}
        for each in reversed([each for each in own if error.name in each.errors]):
            for key, offset in each.fetch_offsets.items():
                topic, index = key
                start, end = ranges.get(key, (0, 0))
                # After a reset, a consumer is ahead of its empty topic, and misses nothing.
                if f"{topic}-{index}" in error.places and key not in read and end:
                    self.topics.add(topic)
                    yield self._about(
                        [topic],
                        f"Consumer {each.client_id} has got OFFSET_OUT_OF_RANGE for offset {offset} of "
                        f"{topic}-{index}, which now begins at {start} and ends at {end}. "
                        f"{advice.FOR_ERROR[error.name]}",
                    )
                    return

    def _error_text(self, error: _Error, explanation: str = "") -> str:
        self.topics.update(error.topics)
        subject = (
            f" for topic {listed(error.topics)}" if error.topics else error.places and f" for {listed(error.places)}"
        )
        if error.owner:
            subject = f"{subject} and {error.owner}" if subject else f" for {error.owner}"
        requests = counted(error.times, f"{error.api} request")
        client = f"{error.last['client_id']}"
        if error.principal:
            client += f" as {error.principal}"
        what = advice.FOR_ERROR.get(f"{error.api}: {error.name}") or advice.FOR_ERROR.get(error.name, "")
        message = f" ({error.message})" if error.message else ""
        if error.is_injected:
            message, what = "", "A fault rule injects that error."
        elif explanation:
            what = explanation
        elif not what and not message and hasattr(errors, error.name):
            what = errors.info(getattr(errors, error.name)).message
        text = f"{requests}{subject or ''}, from client {client}, failed with {error.name}{message}. {what}".rstrip()
        return self._about(error.places if error.api in _BY_TOPIC else error.topics, text)


def _is_transient(error: _Error) -> bool:
    is_retriable = errors.info(getattr(errors, error.name, errors.UNKNOWN_SERVER_ERROR)).retriable
    # A refused batch is lost, even if later ones succeed.
    return is_retriable or error.name in _RECOVERED or (error.is_injected and error.api != "Produce")


async def _requests_with(error: _Error, traffic: Traffic) -> list[Request]:
    """Return the client's logged requests that have got the error."""
    logged = await traffic.of(error.api)
    return [each for each in logged if each.client_id == error.last["client_id"] and error.name in each.errors]


def _owner(content: Content, error_name: str) -> str:
    group_id, transactional_id = content.group_id, content.transactional_id
    if group_id and (not transactional_id or error_name.startswith("GROUP_")):
        return f"group {group_id[:_ID_MAX]}"
    return f"transactional id {transactional_id[:_ID_MAX]}" if transactional_id else ""


def _wrong_group_type(error: _Error, overview: Overview) -> str:
    """Explain a refused join, if the group has a type that the client cannot join."""
    client_type = _CLIENT_TYPES.get(error.api)
    if client_type is None or error.name not in ("GROUP_ID_NOT_FOUND", "INCONSISTENT_GROUP_PROTOCOL"):
        return ""
    for group_id in error.group_ids:
        if (facts := overview.groups.get(group_id)) and not groups.can_join(client_type, facts.group.type):
            way_out = advice.FOR_SHARE_CLIENT if client_type == groups.SHARE else advice.FOR_OTHER_CLIENT
            return (
                f"Group {group_id} is a {facts.group.type} group, but the client needs a {client_type} group. {way_out}"
            )
    return ""


async def _commit_after_leaving(error: _Error, traffic: Traffic) -> str:
    """Explain a refused commit, if the request log shows that its consumer had left the group by itself."""
    if error.api != "OffsetCommit" or error.name not in MEMBERSHIP_ERRORS:
        return ""
    if not (commits := await _requests_with(error, traffic)):
        return ""
    commit = commits[-1]
    group_id, member_id = commit.content.group_id, next(iter(commit.content.member_ids), "")
    for each in reversed(
        await traffic.of("JoinGroup", "LeaveGroup", "ConsumerGroupHeartbeat", "StreamsGroupHeartbeat")
    ):
        if each.time > commit.time or each.content.group_id != group_id or each.client_id != commit.client_id:
            continue
        # librdkafka forgets its member id when it leaves, so only the connection identifies it.
        is_same_member = member_id in each.content.member_ids if member_id else each.connection == commit.connection
        if is_same_member:
            if each.errors or not each.content.is_leaving:
                return ""
            return (
                f"The consumer had left group {group_id} by itself {commit.time - each.time:.0f} ms before it "
                f"committed. {advice.AFTER_LEAVING}"
            )
    return ""


def _errors_of(rows: Sequence[ReportRow]) -> list[_Error]:
    found: dict[Hashable, _Error] = {}
    for row in rows:
        if not isinstance(facts := row["facts"], ErrorResponse):
            continue
        api = row["api"]
        for name in dict.fromkeys(each.name for each in facts.errors):
            if _HARMLESS.fullmatch(f"{api}: {name}") or (name in MEMBERSHIP_ERRORS and api not in _WRITES):
                continue
            own = [each for each in facts.errors if each.name == name]
            is_injected = name in row.get("injected", ())
            before = found.get(key := (api, name, row["client_id"], facts.principal, is_injected))
            places = dict.fromkeys([*(before.places if before else ()), *(each.where for each in own if each.where)])
            times = before.times + 1 if before else 1
            found[key] = _Error(api, name, list(places), own[0].message or "", facts.principal, times, row, is_injected)
    return list(found.values())


def _grouped(rows: Sequence[ReportRow], kind: type) -> list[list[ReportRow]]:
    """Return the rows whose facts are of that kind, grouped by those facts."""
    by_facts: dict[Hashable, list[ReportRow]] = {}
    for row in rows:
        if isinstance(row["facts"], kind):
            by_facts.setdefault((row["facts"], row["api"], row.get("place")), []).append(row)
    return list(by_facts.values())


def _apis_after(rejection: Rejection) -> list[str]:
    """Return the APIs whose success shows that a client has recovered from a closed connection.

    If a request was the reason, the client can still look up metadata, so that proves nothing.
    """
    work = [
        "Produce",
        "Fetch",
        "ShareFetch",
        "Heartbeat",
        "ConsumerGroupHeartbeat",
        "ShareGroupHeartbeat",
        "StreamsGroupHeartbeat",
    ]
    return work if rejection.problem is Problem.CLOSED else [*work, "Metadata"]


def _is_success(request: Request, error: _Error) -> bool:
    is_about = not error.topics or not set(error.topics).isdisjoint(request.topics)
    return is_about and request.has_response and error.name not in request.errors


def _times(rows: Sequence[ReportRow]) -> str:
    return f" ({len(rows)} times)" if len(rows) > 1 else ""


def _rejection_text(rows: Sequence[ReportRow]) -> str:
    row, rejection = rows[-1], rows[-1]["facts"]
    client = f"client {rejection.client_id}" if rejection.client_id else "a client"
    subject = f"connection from {client} to {row['place']}" if "place" in row else f"{row['api']} request from {client}"
    way_out = advice.FOR_PROBLEM.get(rejection.problem, "")
    if rejection.problem is Problem.SERVER_CERTIFICATE and "certificate expired" in str(rejection):
        way_out = advice.FOR_EXPIRED_CERTIFICATE
    return f"A {subject} has failed{_times(rows)}: {rejection}. {way_out}".rstrip()


def _http_text(rows: Sequence[ReportRow]) -> str:
    service, method, path, status, message, _ = rows[-1]["facts"]
    what = advice.FOR_STATUS.get(status, "")
    return (
        f"The {service} has refused {method} {path} with {status}{_times(rows)}: {message.rstrip('.')}. {what}".rstrip()
    )
