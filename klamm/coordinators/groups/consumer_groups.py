"""Validates ConsumerGroupHeartbeat requests and routes them to the group's shard."""

from __future__ import annotations

from typing import TYPE_CHECKING

from klamm.coordinators.groups.consumer.consumer_heartbeat import heartbeat_error
from klamm.coordinators.groups.consumer.heartbeat_checks import check_request
from klamm.coordinators.groups.consumer.pattern_refresh import pattern_error
from klamm.kproto.errors import KafkaError
from klamm.runtime.steps import Scope, Work, waited

if TYPE_CHECKING:
    from klamm.coordinators.groups.group_settings import ConsumerSettings
    from klamm.coordinators.groups.heartbeats import Heartbeats
    from klamm.kproto.messages.consumer_group_heartbeat import (
        ConsumerGroupHeartbeatRequest,
        ConsumerGroupHeartbeatResponse,
    )
    from klamm.kproto.request import RequestContext
    from klamm.runtime.reply import Reply


class ConsumerGroups:
    """All consumer groups that this broker coordinates."""

    def __init__(self, settings: ConsumerSettings, heartbeats: Heartbeats, steps: Scope) -> None:
        self._settings, self._heartbeats, self._steps = settings, heartbeats, steps

    def heartbeat(
        self, context: RequestContext, request: ConsumerGroupHeartbeatRequest
    ) -> ConsumerGroupHeartbeatResponse | Reply[ConsumerGroupHeartbeatResponse]:
        """Serve ConsumerGroupHeartbeat. A subscription regex is compiled first, without blocking the event loop."""
        try:
            check_request(context.api_version, request, self._settings)
        except KafkaError as error:
            return heartbeat_error(error.code, error.message)

        def execute(error: KafkaError | None) -> ConsumerGroupHeartbeatResponse | Reply[ConsumerGroupHeartbeatResponse]:
            return self._heartbeats.serve(
                "consumer",
                context,
                request,
                lambda shard: shard.consumers.members.heartbeat(context, request, error),
                heartbeat_error,
                lambda response: response,
            )

        def with_pattern(pattern: str) -> Work[ConsumerGroupHeartbeatResponse]:
            return (yield from waited(execute((yield from pattern_error(pattern)))))

        pattern = request.subscribed_topic_regex
        return self._steps.begin(with_pattern(pattern)) if pattern else execute(None)
