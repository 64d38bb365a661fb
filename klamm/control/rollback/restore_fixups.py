"""Carries forward the state that a `restore` must not roll back, because connected clients remember it.

- Producer ids: if an id were issued twice, records of the second producer would be dropped as duplicates.
- Leader epochs: clients ignore metadata with a lower epoch than they have seen.
- Transactional ids: a producer whose epoch differs from its coordinator's is fenced.
- Group members: they are expelled, so that they drop their positions.

`rollback/sequences.py` and `rollback/schema_ids.py` have the parts that `reset` needs too.
"""

from __future__ import annotations

import contextlib
from collections import Counter
from collections.abc import AsyncIterator, Collection, Iterable, Iterator, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from klamm.control.call import ControlCall
from klamm.control.disruptions import faults, group_timers
from klamm.control.disruptions.fault_ledger import INTERNAL
from klamm.control.disruptions.groups import commit, groups_with_unaware_members, remove_members
from klamm.control.disruptions.replicas import await_replication, positions
from klamm.control.errors import NotYet
from klamm.control.node_context import NodeContext, check_loaded
from klamm.control.rollback.commit_fence import fence_commits
from klamm.control.rollback.recreated_topics import continue_epochs, keep_counts, leader_epochs, read_topics
from klamm.control.rollback.sequences import ByTopic, carry_over
from klamm.control.topic_data.topics import DeletedTopics
from klamm.control.tracking.member_tracker import MEMBER_APIS, SILENCE_MS, MemberKey, tracker_of
from klamm.coordinators.groups import GROUP_METADATA_TOPIC
from klamm.coordinators.transactions import TRANSACTION_STATE_TOPIC
from klamm.kproto import apis, errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.formats.metadata_records import ProducerIdsRecord
from klamm.kproto.request import TopicPartition
from klamm.log.state_machine import Decision
from klamm.runtime.steps import Work, in_parts, waited
from klamm.server.topic_listing import INTERNAL_TOPICS
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.coordinators.transactions.transaction import Transaction
    from klamm.coordinators.transactions.transaction_shard import TransactionShard
    from klamm.kproto.request import RequestContext
    from klamm.kproto.schema import Message
    from klamm.metadata.image.image import MetadataImage
    from klamm.server.broker import Broker
    from klamm.server.network.call import RequestCall

_RECORDS_PER_BATCH: Final = 1000
_BY_POSITION: Final = ("Fetch", "OffsetForLeaderEpoch")
_JOIN_MS: Final = 1000
"""How long to wait for an expelled member to rejoin after it has noticed its removal.

Some clients rejoin only at their next poll.
"""
_EXPELLED: Final = frozenset({errors.UNKNOWN_MEMBER_ID, errors.FENCED_MEMBER_EPOCH})


class StateBeforeRestore(NamedTuple):
    """What the cluster knew just before a restore."""

    image: MetadataImage
    transactions: Mapping[str, Transaction]
    sequences: ByTopic


def transactions_of(brokers: Iterable[Broker]) -> dict[str, Transaction]:
    shards = [shard for broker in brokers if broker.has_transactions for shard in broker.transactions.runtime.shards]
    return {name: transaction for shard in shards for name, transaction in shard.transactions.items()}


# -- metadata --


def raise_epochs(epochs: dict[TopicPartition, int], now: MetadataImage, wanted: MetadataImage) -> None:
    """Update `epochs` in place, so that it has the highest leader epoch that clients may have seen for each partition.

    The keys are (topic name, partition index), because clients know a topic by name even if its id has changed.

    If a topic was deleted after the snapshot, its last epoch is unknown, so an upper bound is used. The bound relies on
    the fact that an epoch rises at most once per metadata record.
    """
    for image, is_past in ((now, False), (wanted, True)):
        for topic_id, topic in image.topics.by_id.items():
            unseen = now.offset if is_past and topic_id not in now.topics.by_id else 0
            for index, partition in topic.partitions.items():
                epochs[topic.name, index] = max(epochs.get((topic.name, index), 0), partition.leader_epoch) + unseen


async def continue_metadata(
    call: ControlCall, known: StateBeforeRestore, wanted: MetadataImage, epochs: Mapping[TopicPartition, int]
) -> None:
    """Write the producer id counter and leader epochs from before the restore into the restored metadata.

    Also give each partition its leader from the snapshot, because restarting the nodes has elected other leaders.
    """

    async def attempt() -> None:
        next_id = known.image.next_producer_id
        if not any([await call.run_on(node, _write_metadata, next_id, wanted, epochs) for node in call.available]):
            raise NotYet("the cluster has no active controller")

    await call.wait_for_metadata()
    await call.retry(attempt)
    await call.wait_for_metadata()
    deleted = known.image.topics.by_name.keys() - wanted.topics.by_name.keys()
    call.cluster.singleton(DeletedTopics).names.update(deleted)
    await continue_epochs(call, {name: epoch for name, epoch in leader_epochs(known.image).items() if name in deleted})


def _write_metadata(
    context: NodeContext, next_producer_id: int, wanted: MetadataImage, epochs: Mapping[TopicPartition, int]
) -> Work[bool]:
    """If this node is the active controller, write the producer id counter, the leaders and the leader epochs.

    Returns whether the node is the active controller.
    """
    metadata = context.broker.metadata
    if not metadata.is_active:
        return False
    changes = list(_leaders(metadata.image, wanted, epochs))
    if metadata.image.next_producer_id < next_producer_id:
        changes.append(ProducerIdsRecord(broker_id=-1, broker_epoch=-1, next_producer_id=next_producer_id))
    for records in in_parts(changes, _RECORDS_PER_BATCH):
        yield from waited(metadata.execute(partial(Decision, None, records)))
    return True


def _leaders(now: MetadataImage, wanted: MetadataImage, epochs: Mapping[TopicPartition, int]) -> Iterator[Message]:
    """Yield the metadata records that give each partition its leader from the snapshot and its new leader epoch.

    Raises NotYet until the ISRs are complete again, so that the controller makes no competing changes.
    """
    for topic_id, topic in wanted.topics.by_id.items():
        for index, before in topic.partitions.items():
            partition = now.topics.by_id[topic_id].partitions[index]
            if missing := set(before.isr) & set(partition.replicas) - set(partition.isr):
                raise NotYet(f"broker {min(missing)} is not an in-sync replica of {topic.name}-{index} again")
            leader = before.leader if before.leader in partition.isr else partition.leader
            if leader != partition.leader or partition.leader_epoch <= epochs[topic.name, index]:
                epoch = max(epochs[topic.name, index], partition.leader_epoch) + 1
                new = partition._replace(
                    leader=leader, leader_epoch=epoch, partition_epoch=partition.partition_epoch + 1
                )
                yield new.to_record(topic_id, index)


async def _await_coordinators(call: ControlCall, topic: str) -> None:
    """Wait until the coordinators of an internal topic are loaded. Create the topic if the snapshot predates it."""
    await call.retry(lambda: call.run_on_any_broker(_create_internal, topic))
    await call.wait_for_metadata()
    await call.retry(lambda: call.run_on_brokers(check_loaded))


def _create_internal(context: NodeContext, topic: str) -> Work[None]:
    if topic not in context.broker.metadata.image.topics.by_name:
        yield from context.broker.topics.create([topic])
    if topic not in context.broker.metadata.image.topics.by_name:
        raise NotYet(f"topic {topic} does not exist")


# -- producers --


async def continue_producers(call: ControlCall, known: StateBeforeRestore) -> None:
    await await_replication(call)
    await carry_over(call, known.sequences, {key: each.next_offset for key, each in (await positions(call)).items()})
    if known.transactions:
        await _await_coordinators(call, TRANSACTION_STATE_TOPIC)
        await call.retry(lambda: call.run_on_brokers(_adopt, known.transactions))


def _adopt(context: NodeContext, transactions: Mapping[str, Transaction]) -> Work[None]:
    """Store the given state for each transactional id that this broker coordinates."""
    broker = context.broker
    for name, transaction in transactions.items():
        if broker.replicas.leads(TRANSACTION_STATE_TOPIC, broker.transactions.partition_for(name)):
            command = partial(_replace, name, transaction)
            if code := (yield from waited(broker.transactions.runtime.execute(name, command, int))):
                raise KafkaError(code)
        yield


def _replace(name: str, transaction: Transaction, shard: TransactionShard) -> Decision[int, Any]:
    return shard.replace(name, transaction).map(lambda _: errors.NONE)


# -- members --


async def fence_members(call: ControlCall) -> None:
    """Reject the commits of the current members from now on, also on the restored brokers, until they have rejoined."""
    members = await call.cluster.run_unless_paused(group_timers.members)
    await fence_commits(call, [member for of_broker in members for member in of_broker])


class FormerMembers:
    """The group members that were alive before a restore.

    After the restore, this object observes the members' requests on all brokers, to learn when they have rejoined.
    """

    def __init__(
        self, intervals_ms: Mapping[MemberKey, float], topics: Mapping[str, int], groups: Collection[str]
    ) -> None:
        """Remember the members.

        - `intervals_ms` has each member's heartbeat interval.
        - `topics` has the partition counts of the topics that the members read.
        - `groups` has all groups that may have members, including members that are disconnected at the moment.
        """
        self._intervals_ms, self._topics, self.groups = intervals_ms, dict(topics), groups
        self._unaware = set(intervals_ms)

    @classmethod
    async def of(cls, call: ControlCall) -> FormerMembers:
        intervals_ms: dict[MemberKey, float] = {}
        topics: dict[str, int] = {}
        groups: set[str] = set()
        await call.retry(lambda: call.cluster.run_unless_paused(check_loaded))
        for node in call.cluster.available_brokers:
            groups |= await call.run_on(node, _groups)
            intervals_ms |= await call.run_on(node, _intervals_ms)
            topics |= await call.run_on(node, read_topics)
        return cls(intervals_ms, {name: count for name, count in topics.items() if name not in INTERNAL_TOPICS}, groups)

    @contextlib.asynccontextmanager
    async def expelled(self, call: ControlCall) -> AsyncIterator[None]:
        """Expel all members, and refuse Fetch requests inside the block.

        If fetches were served, the members would continue from their old positions. Fetches get an error instead of
        being paused, because a paused fetch would block a FindCoordinator request behind it on the same connection.
        """
        if self._unaware:
            await _await_coordinators(call, GROUP_METADATA_TOPIC)
        await call.retry(lambda: call.run_on_brokers(_expel_all, self.groups))
        if not self._unaware:
            yield
            return
        await call.run_on_brokers(keep_counts, self._topics)
        rule = await faults.fault(
            call,
            do="error",
            api=_BY_POSITION,
            error="NOT_LEADER_OR_FOLLOWER",
            times=1 << 40,
            optional=True,
            name=INTERNAL,
        )
        try:
            await call.run_on_brokers(_observe, self, True)
            yield
        finally:
            await faults.clear(call, id=rule["id"])
            await call.run_on_brokers(_observe, self, False)

    async def await_aware(self, call: ControlCall) -> int:
        """Wait until the members have rejoined or are overdue. Return how many have noticed that they were expelled."""
        clock, sizes = call.cluster.clock, Counter(group_id for group_id, _ in self._intervals_ms)
        deadlines_ms = {member: clock.monotonic_ms() + ms + SILENCE_MS for member, ms in self._intervals_ms.items()}

        async def check() -> int:
            # Members rejoin with new member ids, so count them by group.
            rejoined = Counter(
                group_id for members in await call.run_on_brokers(group_timers.members) for group_id, _ in members
            )
            missing = [
                (group_id, member_id) for group_id, member_id in deadlines_ms if rejoined[group_id] < sizes[group_id]
            ]
            now_ms = clock.monotonic_ms()
            for member in set(missing) - self._unaware:
                deadlines_ms[member] = min(deadlines_ms[member], now_ms + _JOIN_MS)
            for group_id, member_id in missing:
                if now_ms < deadlines_ms[group_id, member_id]:
                    raise NotYet(
                        f"member {member_id} of group {group_id} has not joined again since the restore. "
                        "The data is restored, but that member may skip or repeat records: call restore again"
                    )
            return len(deadlines_ms) - len(self._unaware.intersection(missing))

        return await call.retry(check)

    def wants(self, context: RequestContext) -> bool:
        return context.api_key in MEMBER_APIS

    def began(self, call: RequestCall) -> None:
        """Do nothing, because this observer only needs the responses."""

    def ended(self, call: RequestCall, response: Message | None) -> None:
        request: Any = call.request
        if request is not None and call.connection is not None and call.connection.is_open:
            is_new = call.context.api_key != apis.HEARTBEAT and getattr(request, "member_epoch", 1) <= 0
            if is_new or getattr(response, "error_code", errors.NONE) in _EXPELLED:
                self._unaware.discard((request.group_id, request.member_id))


def _groups(context: NodeContext) -> Work[set[str]]:
    members = yield from group_timers.members(context)
    in_use = {group_id for group_id, _ in members} | groups_with_unaware_members(context)
    return context.broker.groups.dissolved | in_use


def _intervals_ms(context: NodeContext) -> dict[MemberKey, float]:
    tracker = tracker_of(context.broker)
    return {member: tracker.interval_ms(member) for member in sorted(tracker.expected())}


def _observe(context: NodeContext, observer: FormerMembers, is_on: bool) -> None:
    context.broker.observe(observer, is_on)


def _expel_all(context: NodeContext, former: Collection[str]) -> Work[None]:
    """Remove the group members that were restored from the snapshot.

    `former` has the groups that existed before the restore. Their members get UNKNOWN_MEMBER_ID from now on, even if
    their group is not in the snapshot.
    """
    broker, runtime = context.broker, context.broker.groups.runtime
    yield from check_loaded(context)
    broker.groups.dissolved.update(former)
    for group_id in [key for shard in runtime.shards for key, group in shard.groups.items() if group.members]:
        remove_members(context, group_id)
        yield from commit(context, group_id, lambda _: Decision(None))
    broker.groups.events.clear()
