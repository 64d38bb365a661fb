"""Describes a cluster's topics and groups for the report. It only reads, and limits its work on a large cluster."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import AsyncIterator, Collection, Mapping
from typing import TYPE_CHECKING, Final

from klamm.client import configs, groups, offsets, topics, transactions
from klamm.client.reading import Reader
from klamm.control.errors import ControlError, NotYet
from klamm.control.node_context import per_engine
from klamm.control.rollback.earlier_data import EarlierData
from klamm.control.topic_data.positions import group_offsets
from klamm.control.topic_data.topics import CreatedTopics, automatic_topics
from klamm.control.tracking.ledger import Ledger
from klamm.control.tracking.timeline import Timeline
from klamm.control.waiting.counting import count_records
from klamm.kproto.errors import KafkaError
from klamm.kproto.request import LOOPBACK
from klamm.metadata.controller.topic_names import SCHEMAS_TOPIC
from klamm.observations.own_writes import StampedRecord, StampedRecords
from klamm.system.addresses import address_text
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.client.operation import Operation
    from klamm.control import results
    from klamm.control.call import ControlCall, ControlledCluster
    from klamm.control.node_context import NodeContext
    from klamm.kproto.request import TopicPartition
    from klamm.runtime.steps import Work

_STEP_S: Final = 1.5
"""How long the report waits for the topics, for the groups, and for the request log, with the default timeout."""
_DEFAULT_S: Final = 10.0
_AT_FAILURE_S, _AT_FAILURE_SHARE = 0.5, 0.2
"""Taking an overview delays the error of a wait by at most this time, or by this share of the wait if that is more."""
_TOPICS_MAX, _GROUPS_MAX = 50, 20
_COUNTED_MAX: Final = 1000
"""The number of offsets up to which records are counted. Beyond it, the offsets themselves are the count."""


class TopicFacts(NamedTuple):
    """A topic. `ranges` has the log start and last stable offset of each partition that has a leader."""

    name: str
    partition_count: int
    records: int
    ranges: Mapping[TopicPartition, tuple[int, int]]
    has_open_transaction: bool
    is_offline: bool
    is_automatic: bool = False


class GroupFacts(NamedTuple):
    group: groups.Group
    offsets: results.GroupOffsets


class Overview:
    """The facts that have been collected. They stay incomplete if the cluster does not respond in time.

    The lists of names are complete, while `topics` and `groups` describe only some. A list is None until it is known.
    `group_ids` is set last, so it also shows whether the overview is complete.
    """

    def __init__(self, time_ms: int) -> None:
        self.time_ms = time_ms
        self.holding_rules: list[str] = []
        self.stopped: list[int] = []
        self.disturbed: dict[int, str] = {}
        """The state of each node that is paused or isolated."""
        self.disturbed_ms: dict[int, int] = {}
        """When each pause or isolation began."""
        self.waiting: dict[int, dict[int, str | None]] = {}
        """For each paused broker, the client ids of the connections that wait for it, by their number."""
        self.earlier_topics: Collection[str] = ()
        """The topics that a data directory had at startup."""
        self.has_broker = self.has_quorum = True
        self.foreign_addresses: list[str] = []
        """The addresses that brokers advertise, and that differ from those of their listeners."""
        self.topic_names: list[str] | None = None
        self.group_ids: list[str] | None = None
        self.topics: dict[str, TopicFacts] = {}
        self.groups: dict[str, GroupFacts] = {}
        self.transactions: list[transactions.Transaction] = []
        """The open transactions. They are looked up only if one holds back records."""
        self.retention_ms: dict[str, int] = {}
        """The retention.ms of the topics that have lost records, and that delete records by their age."""
        self.stamped_records: list[StampedRecord] = []
        self.share_groups_at_latest: list[str] = []
        """The share groups that start at the end of a partition, and that `seek` has not moved."""

    def omissions(self) -> list[str]:
        """Say which topics, records and groups could not be read."""
        if not self.has_broker:  # the report says that, and has nothing that could be mistaken for complete
            return []
        texts = []
        if self.topic_names is None:
            texts.append("the topics could not be listed")
        if partial := [name for name, each in self.topics.items() if len(each.ranges) < each.partition_count]:
            texts.append(f"the record counts omit the partitions without a running leader, in {', '.join(partial)}")
        if self.group_ids is None:
            texts.append("some groups may be missing, because their coordinator has not responded")
        return texts

    async def add_waiting_clients(self, call: ControlCall) -> None:
        for node in call.cluster.brokers:
            if call.cluster.state_of(node) == "paused":
                self.waiting[node.serving.node_id] = await call.run_on(node, _waiting_clients)

    async def add_topics(self, call: ControlCall, preferred: Collection[str]) -> None:
        self.foreign_addresses = [each for own in await call.run_on_brokers(_foreign_addresses) for each in own]
        self.topic_names, described = await call.run_on_any_broker(_topics, preferred)
        self.topics = {each.name: each for each in described}
        unexplained = sorted(self.topics.keys() - call.cluster.singleton(CreatedTopics).names)
        for name in set[str]().union(*await call.run_on_brokers(automatic_topics, unexplained)):
            self.topics[name] = self.topics[name]._replace(is_automatic=True)
        if any(each.has_open_transaction for each in described):
            self.transactions = await call.run_on_any_broker(_open_transactions)
        if trimmed := [each.name for each in described if any(start for start, _ in each.ranges.values())]:
            self.retention_ms = await call.run_on_any_broker(_retention_ms, trimmed)
            self.stamped_records = list(call.cluster.singleton(StampedRecords))

    async def add_groups(self, call: ControlCall, preferred: Collection[str]) -> None:
        group_ids, described = await call.run_on_any_broker(_groups, preferred)
        for group in described:
            with contextlib.suppress(KafkaError):  # the group has been deleted, or its coordinator has moved
                self.groups[group.group_id] = GroupFacts(
                    group, await group_offsets(call, group.group_id, None, _COUNTED_MAX)
                )
        shared = {group_id for group_id, facts in self.groups.items() if facts.group.type == groups.SHARE}
        if unmoved := sorted(shared - call.cluster.singleton(Ledger).sought_groups):
            self.share_groups_at_latest = await call.run_on_any_broker(_starting_at_latest, unmoved)
        self.group_ids = group_ids


class LastFailure:
    """The cluster as it was when a wait last timed out.

    The causes must be derived from that state, because a test stops its application before the report is made.
    """

    overview: Overview | None = None
    began_ms = 0
    """When that wait began. It may have been abandoned by an earlier test."""


def disturbed_nodes(cluster: ControlledCluster) -> dict[int, str]:
    """Return the state of each node that is paused or isolated, by its id."""
    states = {node_id: cluster.state_of(node) for node_id, node in cluster.nodes.items()}
    return {node_id: state for node_id, state in states.items() if state in ("paused", "isolated")}


async def take_overview(call: ControlCall) -> Overview:
    """Describe the cluster. The topics and groups that the latest controls have named are described first."""
    cluster = call.cluster
    overview, entries = Overview(cluster.clock.time_ms()), [*cluster.singleton(Timeline).entries][-_TOPICS_MAX:]
    overview.stopped = [node_id for node_id, node in cluster.nodes.items() if not node.is_ready]
    overview.disturbed = disturbed_nodes(cluster)
    overview.disturbed_ms = {node_id: each.lifetime.began_ms for node_id, each in cluster.disturbed.items()}
    overview.earlier_topics = {topic.name for topic in cluster.singleton(EarlierData).topics.values()}
    overview.has_broker, overview.has_quorum = bool(cluster.available_brokers), cluster.has_quorum()
    if cluster.fault_rules:
        from klamm.faults.rules import HOLD

        holding = [rule for rule in cluster.fault_rules if rule.do == HOLD and rule.applied]
        overview.holding_rules = [f"{rule.id} ({rule.name})" for rule in holding]
    async with limited_step(call):
        await overview.add_waiting_clients(call)
    async with limited_step(call):
        await overview.add_topics(call, {each.topic for each in entries if each.topic})
    async with limited_step(call):
        await overview.add_groups(call, {each.group for each in entries if each.group})
    return overview


async def remember_failure(cluster: ControlledCluster, began_ms: int) -> None:
    waited_s = (cluster.clock.time_ms() - began_ms) / 1000
    overview = await take_overview(
        cluster.new_call(max(_AT_FAILURE_S * cluster.slowness, _AT_FAILURE_SHARE * waited_s))
    )
    if overview.group_ids is not None:
        failure = cluster.singleton(LastFailure)
        failure.overview, failure.began_ms = overview, began_ms
        cluster.singleton(Timeline).has_moved_on = False


@contextlib.asynccontextmanager
async def limited_step(call: ControlCall, limit_s: float = _STEP_S) -> AsyncIterator[None]:
    """Limit the time of a step, and ignore its failure: a broken cluster needs a report most of all.

    The limit grows with the report's timeout.
    """
    limit_s *= max(call.cluster.slowness, call.timeout_s / _DEFAULT_S)
    with contextlib.suppress(TimeoutError, KafkaError, ControlError, NotYet):
        async with asyncio.timeout(min(limit_s, max(call.remaining_ms / 1000, 0))):
            yield


# -- inside a broker --


@per_engine(lambda engine: engine.foreign_addresses)
def _foreign_addresses(context: NodeContext) -> list[str]:
    """Return the broker's advertised addresses whose host or port differs from their listener's."""
    listeners = context.broker.config.listeners
    bound = {each.name: each for each in listeners.broker}
    return [
        address_text(each.host, each.port) if each.port else each.host
        for each in listeners.advertised_broker
        if (own := bound.get(each.name)) and (each.port not in (0, own.port) or not _listens_on(own.host, each.host))
    ]


def _listens_on(bound: str, host: str) -> bool:
    """Return whether a listener is known to accept connections to `host`. It avoids DNS, which can block."""
    is_this_machine = host.lower().partition(".")[0] == socket.gethostname().lower().partition(".")[0]
    return host in ("", bound, *LOOPBACK) or (is_this_machine and bound in ("", "0.0.0.0", "::"))


def _topics(context: NodeContext, preferred: Collection[str]) -> Work[tuple[list[str], list[TopicFacts]]]:
    listed = [each for each in (yield from context.run(topics.list_topics())) if not each.is_internal]
    listed = [each for each in listed if each.name != SCHEMAS_TOPIC]
    chosen = sorted(listed, key=lambda each: each.name not in preferred)[:_TOPICS_MAX]
    return [each.name for each in listed], (
        yield from context.run(_describe_topics(sorted(chosen, key=lambda each: each.name)))
    )


def _describe_topics(chosen: list[topics.Topic]) -> Operation[list[TopicFacts]]:
    partitions = [(topic.name, row.index) for topic in chosen for row in topic.partitions if row.leader_id >= 0]
    ranges = yield from offsets.log_ranges(partitions, is_committed=True, is_partial=True)
    watermarks = yield from offsets.list_offsets(ranges, offsets.LATEST, is_partial=True)
    described = []
    for topic in chosen:
        own = {key: ranges[key] for row in topic.partitions if (key := (topic.name, row.index)) in ranges}
        if 0 < (count := sum(end - start for start, end in own.values())) <= _COUNTED_MAX:
            starts, ends = ({key: each[side] for key, each in own.items()} for side in (0, 1))
            count = yield from count_records(Reader(starts, ends, is_committed=True))
        is_held_back = any(key in watermarks and watermarks[key].offset > end for key, (_, end) in own.items())
        is_offline = any(row.leader_id < 0 for row in topic.partitions)
        described.append(TopicFacts(topic.name, len(topic.partitions), count, own, is_held_back, is_offline))
        yield
    return described


def _retention_ms(context: NodeContext, names: list[str]) -> Work[dict[str, int]]:
    keys, limits = ("cleanup.policy", "retention.ms"), {}
    for name, rows in (yield from context.run(configs.describe_configs(configs.TOPIC, names, keys=keys))).items():
        settings = {row.name: row.value or "" for row in rows}
        if "delete" in settings["cleanup.policy"] and int(settings["retention.ms"]) >= 0:
            limits[name] = int(settings["retention.ms"])
    return limits


def _starting_at_latest(context: NodeContext, group_ids: list[str]) -> Work[list[str]]:
    reading = configs.describe_configs(configs.GROUP, group_ids, keys=["share.auto.offset.reset"])
    described = yield from context.run(reading)
    return [group_id for group_id, rows in described.items() if any(row.value == "latest" for row in rows)]


def _waiting_clients(context: NodeContext) -> dict[int, str | None]:
    """Return the client id of each connection that waits for this paused broker, by its number in the request log."""
    unread, closed = context.broker.runtime.held_connections()
    return {
        each.log.number: next((header.context.client_id for header in each.known_headers.values()), None)
        for _, each in context.broker.listeners.connections()
        if each.log is not None and each.transport not in closed and (each.is_busy or each.transport in unread)
    }


def _open_transactions(context: NodeContext) -> Work[list[transactions.Transaction]]:
    described = []
    for name in sorted((yield from context.run(transactions.list_ongoing())))[:_GROUPS_MAX]:
        described.append((yield from context.run(transactions.describe(name))))  # noqa: PERF401  # it yields
    return described


def _groups(context: NodeContext, preferred: Collection[str]) -> Work[tuple[list[str], list[groups.Group]]]:
    listed, described = (yield from context.run(groups.list_groups())), []
    for row in sorted(sorted(listed, key=lambda row: row.group_id not in preferred)[:_GROUPS_MAX]):
        with contextlib.suppress(KafkaError):
            described.append((yield from context.run(groups.describe_group(row.group_id, [row.type]))))
    return [row.group_id for row in listed], described
