"""StreamsGroupHeartbeat v0-1 (KIP-1071): join, stay in or leave a streams group.

The broker creates the application's missing internal topics, and the response lists these topics until they exist. v1
can ask the client for a topology description (KIP-1331).
"""

from __future__ import annotations

from functools import partial

from klamm.coordinators.groups.streams.configured_topology import MISSING_INTERNAL
from klamm.coordinators.groups.streams.streams_response import StreamsResult, heartbeat_error
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.streams_group_heartbeat import StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse
from klamm.kproto.request import RequestContext
from klamm.metadata.controller.topic_names import invalid_name_reason
from klamm.runtime.reply import Reply
from klamm.server.broker import Broker
from klamm.server.security.permissions import Operation
from klamm.server.security.topic_access import denied_topics, uncreatable_topics
from klamm.server.topic_listing import INTERNAL_TOPICS


def handle(
    broker: Broker, context: RequestContext, request: StreamsGroupHeartbeatRequest
) -> StreamsGroupHeartbeatResponse | Reply[StreamsGroupHeartbeatResponse]:
    if not broker.groups.serves_streams_groups:
        return heartbeat_error(errors.UNSUPPORTED_VERSION).response
    try:
        _check_topics(broker, context, request)
    except KafkaError as error:
        return heartbeat_error(error.code, error.message).response
    return broker.groups.streams.heartbeat(context, request, partial(_create_missing, broker, context))


def _check_topics(broker: Broker, context: RequestContext, request: StreamsGroupHeartbeatRequest) -> None:
    """Check the topics in the request's topology.

    Raises KafkaError if a topic is internal or has an invalid name, or if the client lacks the Describe permission on
    it.
    """
    if request.topology is None:
        return
    names: dict[str, None] = {}
    for part in request.topology.subtopologies:
        internal = (*part.repartition_source_topics, *part.state_changelog_topics)
        names.update(dict.fromkeys((*part.source_topics, *part.repartition_sink_topics)))
        names.update(dict.fromkeys(topic.name for topic in internal))
    if rejected := [name for name in names if name in INTERNAL_TOPICS]:
        message = f"Use of Kafka internal topics {','.join(rejected)} in a Kafka Streams topology is prohibited."
        raise KafkaError(errors.STREAMS_INVALID_TOPOLOGY, message)
    if rejected := [name for name in names if invalid_name_reason(name)]:
        raise KafkaError(
            errors.STREAMS_INVALID_TOPOLOGY, f"Topic names {','.join(rejected)} are not valid topic names."
        )
    if denied_topics(broker, context, Operation.DESCRIBE, names):
        raise KafkaError(errors.TOPIC_AUTHORIZATION_FAILED)


def _create_missing(broker: Broker, context: RequestContext, result: StreamsResult) -> StreamsGroupHeartbeatResponse:
    """Start creating the application's missing internal topics.

    If the creation is not authorized or has failed before, add the reason to the response's status.
    """
    response, names = result.response, [topic.name for topic in result.missing]
    if not names:
        return response
    reason = ""
    if refused := uncreatable_topics(broker, context, names):
        reason = f"Unauthorized to CREATE on topics {', '.join(refused)}."
    else:
        if failures := broker.streams_topics.failures(names):
            reason = f"Creation failed: {', '.join(f'{name} ({text})' for name, text in failures.items())}."
        broker.streams_topics.create(result.missing, 2 * response.heartbeat_interval_ms)
    for status in response.status or ():
        if reason and status.status_code == MISSING_INTERNAL:
            status.status_detail += f"; {reason}"
    return response
