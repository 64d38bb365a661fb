"""Decides whether a client has recovered from a refusal, by looking for its later success.

A client id alone does not identify a client, because an application and its test often share their library's default.
So the user must match too, wherever it is known.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from klamm.server.network.rejections import Problem

if TYPE_CHECKING:
    from collections.abc import Sequence

    from klamm.control.engine_interface import ReportRow
    from klamm.control.reporting.traffic import Traffic
    from klamm.control.requests.decoding import Request
    from klamm.control.tracking.failure_rows import HttpError

_DEFAULT_CLIENT_ID: Final = re.compile(r"|rdkafka|sarama|kgo|kafkajs|(aiokafka|kafka-python)-[\d.]+")


class Recoveries:
    """Searches the request log, and the report's rows `served` and `logins`.

    If `expects_refusals` is set, the test has made tokens expire, so clients are refused until they have new ones.
    """

    def __init__(
        self, traffic: Traffic, served: Sequence[ReportRow], logins: Sequence[ReportRow], *, expects_refusals: bool
    ) -> None:
        self._traffic, self._logins = traffic, logins
        self.served, self.expects_refusals = served, expects_refusals
        self._users = {(row["node"], row["connection"]): row["principal"] for row in logins}

    async def has_connected(self, row: ReportRow) -> bool:
        """Return whether a connection has got past the refused login or the connection limit in `row`."""
        rejection = row["facts"]
        if rejection.problem is Problem.LIMIT:  # the client is unknown, because it could not send a request
            for request in await self._traffic.of("ApiVersions"):
                node_id, *_ = request.connection
                if node_id == row["node"] and request.time >= row["time"] + 1 and request.has_response:
                    return True
            return False
        if rejection.problem is not Problem.LOGIN or not self._is_identified(row):
            return False
        users = {each["principal"] for each in self._logins if _follows(each, row)}
        return bool(users) if rejection.user is None else f"User:{rejection.user}" in users

    async def has_logged_in(self, row: ReportRow) -> bool:
        """Return whether a client has got metadata after Kafka, as the engine, has refused its login."""
        return self._is_identified(row) and any(is_later(each, row) for each in await self._traffic.of("Metadata"))

    async def is_allowed(self, row: ReportRow, error_name: str, resource: str) -> bool:
        """Return whether the user in `row` has repeated its request for `resource`, and has not got the error again."""
        principal = row["facts"].principal
        return any(
            is_later(each, row)
            and each.has_response
            and error_name not in each.errors
            and self._users.get(each.connection, "") == principal
            and (not resource or resource in _resources(each))
            for each in await self._traffic.of(row["api"])
        )

    def _is_identified(self, row: ReportRow) -> bool:
        return self.expects_refusals or not _DEFAULT_CLIENT_ID.fullmatch(row["client_id"] or "")


def is_later(request: Request, row: ReportRow) -> bool:
    """Return whether the client in `row` has got the response to `request` after its error."""
    return bool(request.client_id == row["client_id"] and (request.response_time or 0) >= row["time"])


def _resources(request: Request) -> tuple[str, ...]:
    return *request.topics, *request.groups, request.content.transactional_id, *request.content.names


def _follows(login: ReportRow, row: ReportRow) -> bool:
    return bool(login["client_id"] == row["client_id"] and login["login_time"] >= row["time"])


# -- HTTP --


def is_settled(row: ReportRow, served: Sequence[ReportRow]) -> bool:
    """Return whether an HTTP error is harmless, or a later request has succeeded where this one has failed."""
    failed: HttpError = row["facts"]
    if failed.status == 404 and (failed.method == "DELETE" or failed.path.startswith(("/config", "/mode"))):
        return True  # a cleanup, or a subject that inherits its settings
    for each in served:
        service, method, path, checksum = each["request"]
        # A serializer may look a schema up before it registers it.
        is_registered = failed.status == 404 and _subject_of(path) == _subject_of(failed.path) != ""
        # If a schema was refused, the success of another schema proves nothing.
        has_same_body = failed.status not in (409, 422) or checksum == failed.checksum != 0
        is_repeated = (method, path) == (failed.method, failed.path) and has_same_body
        if service == failed.service and each["time"] >= row["time"] and (is_registered or is_repeated):
            return True
    return False


def is_lookup(error: HttpError) -> bool:
    """Return whether the error may be just the answer to "does this subject or topic exist?"."""
    is_about_topic = error.method == "GET" and "/topics/" in error.path
    return error.status == 404 and (is_about_topic or bool(_subject_of(error.path)))


def topic_of(error: HttpError) -> str:
    """Return the topic in the error's path, or the topic of a subject such as `orders-value`, or ""."""
    found = re.search(r"/topics/([^/]+)|/subjects/([^/]+)-(?:key|value)(?:/|$)", error.path)
    return found[1] or found[2] if found else ""


def _subject_of(path: str) -> str:
    return path.partition("/subjects/")[2].partition("/")[0]
