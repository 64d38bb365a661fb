"""Records facts from consumers' requests that `wait` needs, but that the group coordinator does not keep.

- Former subscriptions. A group forgets the subscription of a member that has left, although the application may only be
  restarting.
- The group of each connection. A Fetch request does not name its group, but a FindCoordinator request on the same
  connection does.
- When each connection looked up the end of a partition. That shows whether a consumer's position may still change.
- The table of deliveries (`control/deliveries.py`).
"""

from __future__ import annotations

import contextlib
from collections.abc import Hashable, Sequence
from itertools import islice
from typing import TYPE_CHECKING, Any, Final

from klamm.control.deliveries import TABLE_APIS, DeliveryTable, Reads, merged
from klamm.control.node_context import per_engine
from klamm.kproto import apis
from klamm.kproto.errors import KafkaError, ProtocolError

if TYPE_CHECKING:
    from klamm.client.operation import Operation
    from klamm.control.call import ControlCall, ControlledCluster
    from klamm.control.controlled_nodes import ControlledNode
    from klamm.control.engine_interface import ConsumerFacts
    from klamm.control.node_context import NodeContext
    from klamm.kproto.request import RequestContext, TopicPartition
    from klamm.kproto.schema import Message
    from klamm.runtime.steps import Work
    from klamm.server.broker import Broker
    from klamm.server.network.call import RequestCall

NOTED_APIS: Final = frozenset(
    {
        apis.FIND_COORDINATOR,
        apis.JOIN_GROUP,
        apis.CONSUMER_GROUP_HEARTBEAT,
        apis.SHARE_GROUP_HEARTBEAT,
        apis.STREAMS_GROUP_HEARTBEAT,
        apis.DELETE_GROUPS,
    }
)
_OBSERVED_APIS: Final = NOTED_APIS | TABLE_APIS
_KEPT_MAX: Final = 10_000
"""The maximum number of entries in each table of `ConsumerNotes`.

It applies to the groups, the topics of one group, the connections and the lookups. When a table is full, its oldest
entry is dropped.
"""
_LATEST: Final = -1
_LOOKUPS_PER_REQUEST_MAX: Final = 1000
_IN_FLIGHT_MS: Final = 100
"""How long after a rebalance a Fetch for the previous assignment may still arrive."""
_RETRY_MIN_MS: Final = 400
_RETRY_MAX_MS: Final = 1000
"""librdkafka retries an interrupted lookup after 500 ms. The retry is expected between these two times."""
_UNSETTLED_MAX_MS: Final = 3000
"""A Fetch that begins this long after a rebalance always counts, however often the lookup is repeated."""


class ConsumerNotes:
    """What one broker has seen of consumers: each group's subscriptions, and each connection's group and lookups.

    For a Kafka broker, the proxy in front of the broker records these notes.
    """

    def __init__(self) -> None:
        self.topics: dict[str, dict[str | bytes, None]] = {}
        """Maps a group id to the group's topics.

        A topic is a name if a member has subscribed to it, and an id if it was assigned.
        """
        self.groups: dict[Hashable, str] = {}
        """Connection -> the last group whose coordinator it has looked up."""
        self.deliveries = DeliveryTable(self.groups)
        self._lookups: dict[tuple[Hashable, TopicPartition], tuple[float, int]] = {}
        """When a connection last asked for the end of a partition, and how many quick lookups of its position
        librdkafka had then made in a row."""

    def settled_ms(self, connection: Hashable, partition: TopicPartition, assigned_ms: float) -> float:
        """Return the time from which a Fetch proves that the partition's owner has its final position.

        That is normally `assigned_ms`, when the group's assignment last changed. It is later in two cases:

        - The connection found its position before that change, so it may belong to the previous owner.
        - librdkafka has repeated its lookup, which it does if a rebalance interrupts the first lookup. It then
          starts fetching, but still retries the first lookup later, and skips the records in between.
        """
        if (lookup := self._lookups.get((connection, partition))) is None:
            return assigned_ms
        at_ms, in_a_row = lookup
        settled_ms = assigned_ms + _IN_FLIGHT_MS if at_ms <= assigned_ms else assigned_ms
        if in_a_row > 1:
            settled_ms = max(settled_ms, at_ms + _RETRY_MAX_MS)
        return min(settled_ms, assigned_ms + _UNSETTLED_MAX_MS)

    def note(self, connection: Hashable, api_key: int, request: Any, response: Any) -> None:
        """Record a request of one of the `NOTED_APIS`."""
        if api_key == apis.FIND_COORDINATOR:
            if request.key_type == 0 and len(keys := request.coordinator_keys or [request.key]) == 1:
                _put(self.groups, connection, keys[0])
        elif api_key == apis.DELETE_GROUPS:
            for row in response.results:
                if not row.error_code:
                    self.topics.pop(row.group_id, None)
        elif not response.error_code and (topics := _topics_of(api_key, request, response)):
            known = self.topics.get(request.group_id, {})
            _put(self.topics, request.group_id, known)
            for topic in topics[:_KEPT_MAX]:
                _put(known, topic, None)

    def note_lookups(self, connection: Hashable, library: str, request: Any, now_ms: float) -> None:
        """Record a ListOffsets request. `library` is the client's, as `library_of` names it."""
        rows = ((topic.name, row) for topic in request.topics for row in topic.partitions)
        for name, row in islice(rows, _LOOKUPS_PER_REQUEST_MAX):
            if row.timestamp != _LATEST:
                continue
            key = connection, (name, row.partition_index)
            at_ms, in_a_row = self._lookups.get(key, (now_ms, 0))
            if library != "librdkafka":
                at_ms = now_ms
            elif row.current_leader_epoch >= 0:  # without an epoch, the application may only want the watermarks
                in_a_row = in_a_row + 1 if now_ms - at_ms < _RETRY_MIN_MS else 1
                at_ms = now_ms
            _put(self._lookups, key, (at_ms, in_a_row))


def _put(entries: dict[Any, Any], key: Hashable, value: object) -> None:
    entries.pop(key, None)
    entries[key] = value
    if len(entries) > _KEPT_MAX:
        del entries[next(iter(entries))]


def _topics_of(api_key: int, request: Any, response: Any) -> Sequence[str | bytes]:
    if api_key == apis.STREAMS_GROUP_HEARTBEAT:
        return [] if request.topology is None else _sources_of(request.topology)
    if api_key != apis.JOIN_GROUP:
        # The coordinator resolves a regular expression, so only the assignment shows the topics that match it.
        assigned = response.assignment.topic_partitions if response.assignment else ()
        return [*(request.subscribed_topic_names or ()), *(each.topic_id for each in assigned)]
    from klamm.kproto.formats.consumer_protocol import ConsumerProtocolSubscription

    if request.protocol_type == "consumer" and request.protocols:
        with contextlib.suppress(ProtocolError):  # the coordinator does not check the bytes either
            subscription, _ = ConsumerProtocolSubscription.decode_from(request.protocols[0].metadata, 2, 0)
            return subscription.topics
    return []


def _sources_of(topology: Any) -> list[str]:
    """Return the topics that a streams topology reads by name."""
    names = []
    for part in topology.subtopologies:
        names += [*part.source_topics, *(topic.name for topic in part.repartition_source_topics)]
    return names


class ConsumerObserver:
    """The request `Observer` that fills a broker's `ConsumerNotes`."""

    def __init__(self, broker: Broker) -> None:
        self.notes = ConsumerNotes()
        self._clock, self._metadata = broker.kafka_clock, broker.metadata

    def wants(self, context: RequestContext) -> bool:
        return context.api_key in _OBSERVED_APIS

    def began(self, call: RequestCall) -> None:
        pass

    def ended(self, call: RequestCall, response: Message | None) -> None:
        if call.request is None or response is None or call.connection is None:
            return
        api_key = call.context.api_key
        if api_key in TABLE_APIS:
            self.notes.deliveries.note(call.context.client_id, api_key, call.request, response, self._topic_name)
        if api_key == apis.LIST_OFFSETS:
            from klamm.server.handlers.api_versions import client_library

            library = client_library(call.connection.greeting)
            self.notes.note_lookups(call.connection.id, library, call.request, self._clock.time_ms())
        elif api_key in NOTED_APIS:
            self.notes.note(call.connection.id, api_key, call.request, response)

    def _topic_name(self, topic_id: bytes) -> str | None:
        topic = self._metadata.image.topics.by_id.get(topic_id)
        return None if topic is None else topic.name


async def watch_consumers(call: ControlCall) -> None:
    """Start recording `ConsumerNotes` in all brokers. A reset clears the subscriptions and deliveries."""

    async def save(node: ControlledNode) -> None:
        from klamm.control.tracking.ledger import Ledger  # startup does not need this module

        ledger = call.cluster.singleton(Ledger)
        ledger.saved_reads = merged([ledger.saved_reads, await node.call(_take_reads, ())])

    call.cluster.before_end["deliveries"] = save
    call.cluster.on_reset["subscriptions"] = _forget
    await call.cluster.repeat("consumers", _observe_consumers)


async def reads_of(cluster: ControlledCluster) -> Reads:
    """Return the deliveries of all brokers since the last reset, including those that a control has stopped."""
    from klamm.control.tracking.ledger import Ledger

    ledger = cluster.singleton(Ledger)
    reads = merged([*await cluster.run_even_if_paused(_reads), ledger.saved_reads])
    if reads.deliveries and cluster.available_brokers:
        names = list({each.partition[0] for each in reads.deliveries})
        reads = reads.of_current_topics(await cluster.new_call(0).run_on_any_broker(_topic_ids, names))
    has_crashed = any(not node.is_ready and node.serving.node_id not in cluster.down for node in cluster.brokers)
    is_known = not (has_crashed or cluster.unsaved_ms > ledger.reset_ms or cluster.is_encrypted)
    return reads._replace(is_complete=reads.is_complete and is_known)


def _topic_ids(context: NodeContext, names: list[str]) -> Work[dict[str, bytes]]:
    """Return the ids of the topics that exist."""

    def look_up() -> Operation[dict[str, bytes]]:
        from klamm.client.operation import FindLeaders

        topics = yield FindLeaders(names, False)
        return {name: topic.topic_id for name, topic in topics.items() if not isinstance(topic, KafkaError)}

    return context.retrying_for(0).run(look_up())


async def _forget(call: ControlCall) -> None:
    await call.run_on_brokers(_forget_subscriptions)


@per_engine(lambda engine: engine.observe_consumers)
def _observe_consumers(context: NodeContext) -> None:
    observer = context.singleton(ConsumerObserver)
    context.broker.observe(observer, True)
    context.broker.fetch_sessions.on_delivery = observer.notes.deliveries.add


@per_engine(lambda engine: engine.consumer_notes)
def consumer_notes(context: NodeContext) -> ConsumerFacts:
    return context.singleton(ConsumerObserver).notes


def _forget_subscriptions(context: NodeContext) -> None:
    consumer_notes(context).topics.clear()
    consumer_notes(context).deliveries.clear()


def _reads(context: NodeContext) -> Reads:
    return consumer_notes(context).deliveries.reads()


def _take_reads(context: NodeContext) -> Reads:
    reads = _reads(context)
    consumer_notes(context).deliveries.clear()  # the proxy of a Kafka broker outlives it, and would miss a reset
    return reads


def former_topics(context: NodeContext, group_id: str) -> Work[list[str]]:
    """Return the names of the topics to which members of a group have subscribed at this broker."""
    topics = list(consumer_notes(context).topics.get(group_id, ()))
    names = [each for each in topics if isinstance(each, str)]
    if topic_ids := [each for each in topics if not isinstance(each, str)]:
        names += yield from context.run(_topic_names(topic_ids))
    return names


def _topic_names(topic_ids: list[bytes]) -> Operation[list[str]]:
    """Return the names of the topics with these ids, skipping deleted topics."""
    from klamm.client.operation import ANY_BROKER, Send
    from klamm.kproto.messages.metadata import MetadataRequest

    rows = [MetadataRequest.MetadataRequestTopic(topic_id=each, name=None) for each in topic_ids]
    response = yield Send(ANY_BROKER, MetadataRequest(topics=rows, allow_auto_topic_creation=False))
    return [row.name for row in response.topics if row.name]
