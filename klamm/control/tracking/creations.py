"""Records the topics that clients create explicitly, as they have asked for them. A reset lets those return."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from klamm.kproto import apis
from klamm.server.network.request_counts import is_service

if TYPE_CHECKING:
    from klamm.control.call import ControlCall, ControlledCluster
    from klamm.control.controlled_nodes import ControlledNode
    from klamm.control.node_context import NodeContext
    from klamm.kproto.request import RequestContext
    from klamm.kproto.schema import Message
    from klamm.server.broker import Broker
    from klamm.server.network.call import RequestCall
    from klamm.server.topic_creation import Definition

_KEPT_MAX: Final = 10_000


class Creations:
    """Topics by name, the latest last. Each broker has one for its requests, and the cluster one for all."""

    def __init__(self, _: Broker | None = None) -> None:
        self.topics: dict[str, Definition] = {}

    def add(self, topics: dict[str, Definition]) -> None:
        for name, definition in topics.items():
            self.topics.pop(name, None)
            self.topics[name] = definition
            if len(self.topics) > _KEPT_MAX:
                del self.topics[next(iter(self.topics))]

    def wants(self, context: RequestContext) -> bool:
        return context.api_key == apis.CREATE_TOPICS and not is_service(context.client_id)

    def began(self, call: RequestCall) -> None:
        pass

    def ended(self, call: RequestCall, response: Message | None) -> None:
        request: Any = call.request
        if request is not None and response is not None and not request.validate_only:
            results: Any = response
            created = {row.name for row in results.topics if not row.error_code}
            self.add({topic.name: _definition(topic) for topic in request.topics if topic.name in created})


def _definition(topic: Any) -> Definition:
    config = {row.name: row.value for row in topic.configs}
    if topic.assignments:
        return len(topic.assignments), len(topic.assignments[0].broker_ids), config
    return topic.num_partitions, topic.replication_factor, config


async def watch_creations(cluster: ControlledCluster) -> None:
    async def save(node: ControlledNode) -> None:
        cluster.singleton(Creations).add(await node.call(_take, ()))

    cluster.before_end["creations"] = save
    await cluster.repeat("creations", _observe)


async def keep_definitions(call: ControlCall) -> None:
    """Let the topics that clients have created return as they were created, if a client auto-creates them.

    An application creates its topics only at its startup. What a control has created belongs to one test.
    """
    known = call.cluster.singleton(Creations)
    for topics in await call.cluster.run_even_if_paused(_take):
        known.add(topics)
    if known.topics:
        await call.cluster.repeat("topic definitions", _set_definitions, dict(known.topics))


# -- inside a broker --


def _observe(context: NodeContext) -> None:
    context.broker.observe(context.singleton(Creations), True)


def _take(context: NodeContext) -> dict[str, Definition]:
    own = context.singleton(Creations)
    topics, own.topics = own.topics, {}
    return topics


def _set_definitions(context: NodeContext, topics: dict[str, Definition]) -> None:
    context.broker.topics.definitions = topics
