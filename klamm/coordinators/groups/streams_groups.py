"""Validates StreamsGroupHeartbeat requests and routes them to the group's shard."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, TypeVar

from klamm.coordinators.groups.streams.streams_checks import check_request
from klamm.coordinators.groups.streams.streams_response import StreamsResult, heartbeat_error
from klamm.kproto.errors import KafkaError

if TYPE_CHECKING:
    from klamm.coordinators.groups.heartbeats import Heartbeats
    from klamm.kproto.messages.streams_group_heartbeat import StreamsGroupHeartbeatRequest
    from klamm.kproto.request import RequestContext
    from klamm.runtime.reply import Reply

R = TypeVar("R")


class StreamsGroups:
    """All streams groups that this broker coordinates."""

    def __init__(self, heartbeats: Heartbeats) -> None:
        self._heartbeats = heartbeats

    def heartbeat(
        self, context: RequestContext, request: StreamsGroupHeartbeatRequest, respond: Callable[[StreamsResult], R]
    ) -> R | Reply[R]:
        """Serve StreamsGroupHeartbeat.

        The callback `respond` receives the result, creates the missing internal topics and returns the response.
        """
        try:
            check_request(request)
        except KafkaError as error:
            return respond(heartbeat_error(error.code, error.message))
        return self._heartbeats.serve(
            "streams",
            context,
            request,
            lambda shard: shard.streams.members.heartbeat(context, request),
            heartbeat_error,
            respond,
        )
