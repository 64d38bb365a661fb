"""Delays a CreateTopics or CreatePartitions response until all brokers serve the new partitions.

This happens only if `klamm.lenient` is on. It is enough to poll each broker until its Metadata response lists the
topics, because a broker lists a topic only after it has opened the partitions that it leads.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from klamm.kproto import apis, errors
from klamm.kproto.codec import decode_in_steps
from klamm.kproto.errors import KafkaError
from klamm.kproto.frame import read_request_header
from klamm.kproto.messages.metadata import MetadataRequest
from klamm.runtime.reply import Reply, elapsed, gather
from klamm.runtime.steps import Work
from klamm.server.network.controller_wait import WAIT_MS
from klamm.server.network.responses import decoded_response
from klamm.server.network.routes import find_route

if TYPE_CHECKING:
    from klamm.kproto.request import RequestContext
    from klamm.server.broker import Broker

_RETRY_MS: Final = 5.0


def after_creation(broker: Broker, context: RequestContext, frame: bytes, response: Any) -> Work[None]:
    """Wait until all brokers serve what a CreateTopics or CreatePartitions request has created."""
    route, version = find_route(context.api_key, apis.BROKER), context.api_version
    assert route is not None
    request, _ = yield from decode_in_steps(route.request, frame, read_request_header(memoryview(frame)).body, version)
    if request.validate_only or response is None:
        return
    response = yield from decoded_response(response, route, version)
    if context.api_key == apis.CREATE_TOPICS:
        counts = {topic.name: 1 for topic in response.topics if not topic.error_code}
    else:
        requested = {topic.name: topic.count for topic in request.topics}
        counts = {result.name: requested[result.name] for result in response.results if not result.error_code}
    yield from served(broker, counts)


def served(broker: Broker, counts: Mapping[str, int]) -> Work[None]:
    """Wait up to `WAIT_MS` until all unfenced brokers serve the topics in `counts`.

    `counts` maps each topic name to the minimum number of partitions that the brokers must serve.
    """
    if not counts:
        return
    finished: Reply[None] = Reply()
    timer = broker.clock.call_later(WAIT_MS, partial(finished.resolve, None))
    active = broker.metadata.image.cluster.unfenced
    polling = gather([broker.runtime.steps.begin(_ask(broker, broker_id, counts, finished)) for broker_id in active])
    if isinstance(polling, Reply):
        polling.then(lambda _: finished.resolve(None))
        yield finished
    finished.resolve(None)
    timer.cancel()


def _ask(broker: Broker, broker_id: int, counts: Mapping[str, int], finished: Reply[None]) -> Work[None]:
    topics = [MetadataRequest.MetadataRequestTopic(name=name) for name in counts]
    request = MetadataRequest(topics=topics, allow_auto_topic_creation=False)
    channel = broker.brokers.open(broker_id, "klamm-node-new-topics", WAIT_MS)
    finished.then(lambda _: channel.close())
    while not finished.is_resolved:
        try:
            response = yield channel.send(request)
        except KafkaError:  # clients cannot reach this broker either
            return
        if not any(_is_missing(topic, counts) for topic in response.topics):
            return
        yield elapsed(broker.clock, _RETRY_MS)


def _is_missing(topic: Any, counts: Mapping[str, int]) -> bool:
    if topic.error_code:  # waiting will not fix other errors, such as an authorization failure
        return bool(topic.error_code == errors.UNKNOWN_TOPIC_OR_PARTITION)
    return len(topic.partitions) < counts[topic.name]
