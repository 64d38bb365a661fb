"""The `reset` control: returns the cluster to its state after startup, while clients stay connected.

Client requests are paused while topics and groups are replaced, so no client sees an intermediate state. All group
members are expelled. Produce requests stay paused until these members have dropped their fetch positions, because the
members would otherwise read the new records twice. The internal topics are kept, so that clients keep their
coordinators.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from functools import partial
from typing import Final

from klamm.client import groups, topics
from klamm.control import results
from klamm.control.call import ControlCall
from klamm.control.declarations import KeptKind
from klamm.control.disruptions.groups import commit, group_of, groups_with_unaware_members, remove_members
from klamm.control.disruptions.nodes import end_outage_for_reset
from klamm.control.disruptions.recovery import keep_wider_failures, recover
from klamm.control.errors import CONFLICT, ControlError, NotYet
from klamm.control.node_context import NodeContext
from klamm.control.rollback import sequences
from klamm.control.rollback.baseline import Baseline, restore_metadata
from klamm.control.rollback.commit_fence import fence_commits
from klamm.control.rollback.deletion_report import report_deletion
from klamm.control.rollback.earlier_data import protect_earlier_data
from klamm.control.rollback.former_topics import definitions_in, note_deletion, undeclared
from klamm.control.rollback.hold import hold_requests, released_at_exit
from klamm.control.rollback.node_memory import clear_node_memory
from klamm.control.rollback.open_transactions import GRACE_MS, abort_transactions, drain_transactions
from klamm.control.rollback.pending_requests import await_forwarded_requests, await_queued_requests
from klamm.control.rollback.recreated_topics import remember_topics
from klamm.control.rollback.schema_ids import reserve_schema_ids
from klamm.control.rollback.transaction_fence import fenced_transactions
from klamm.control.seed import NewTopic, Seed
from klamm.control.topic_data.seeding import create_seed
from klamm.control.topic_data.topics import DeletedTopics
from klamm.control.tracking.creations import keep_definitions
from klamm.control.tracking.member_tracker import SILENCE_MS, MemberKey, tracker_of
from klamm.kproto import apis, errors
from klamm.kproto.errors import KafkaError
from klamm.metadata.controller.topic_names import SCHEMAS_TOPIC
from klamm.runtime.steps import Work
from klamm.server.topic_listing import INTERNAL_TOPICS

_HOW_TO_GO_ON: Final = "The data is deleted, but that member may read new records twice: call reset again"


async def reset(call: ControlCall, *, keep: Collection[KeptKind] | None, keep_topics: bool) -> results.Deletion:
    await protect_earlier_data(call, keeps_topics=keep_topics)
    keep_wider_failures(call, "reset")
    await end_outage_for_reset(call)
    await recover(call)
    await call.require_all_brokers(includes_stopped=True)
    await call.run_on_brokers(_check_deletable)
    cluster, seed = call.cluster, call.cluster.seed or Seed()
    async with released_at_exit(call), fenced_transactions(call) as transactions:
        await drain_transactions(call, GRACE_MS, GRACE_MS)
        await await_queued_requests(call)
        held_since_ms = cluster.clock.monotonic_ms()
        await hold_requests(call, None)
        for forget in list(cluster.on_reset.values()):
            await forget(call)
        await await_forwarded_requests(call)  # including those that the fault rules have just released
        await call.wait_for_metadata()
        await restore_metadata(call, cluster.singleton(Baseline), keep or ())
        await call.wait_for_metadata()
        aborted = await abort_transactions(call)
        await reserve_schema_ids(call)
        existing = await call.retry(lambda: call.run_on_any_broker(_definitions))
        await keep_definitions(call)
        wanted = await topics_to_create(call, seed, existing, keeps_topics=keep_topics)
        replacing = _replace_state(call, seed._replace(topics=wanted), keep or ())
        deleted_topics, deleted_groups = await call.uninterrupted(replacing)
        await transactions.reject(deleted_groups)
        await clear_node_memory(call, keep or ())
        await hold_requests(call, held_for_members(seed))
        held_ms = cluster.clock.monotonic_ms() - held_since_ms
        await call.retry(lambda: call.run_on_brokers(_check_aware, held_ms))
        await _await_assignments(call)
        await transactions.end()
        await create_seed(Seed(records=seed.records), call)
        await call.retry(lambda: call.run_on_brokers(_finish))
    await call.wait_for_metadata()
    return report_deletion(call, "reset", aborted=aborted, topics=deleted_topics, groups=deleted_groups)


async def topics_to_create(
    call: ControlCall, seed: Seed, existing: Mapping[str, NewTopic], *, keeps_topics: bool
) -> list[NewTopic]:
    """Return the topics that the reset creates after it has deleted the `existing` ones, and note that for the report.

    A kept topic is deleted too, because only a new topic starts at offset 0 and has no producer or share state.
    """
    wanted = [*seed.topics, *(undeclared(existing, seed.topics) if keeps_topics else ())]
    await note_deletion(call, existing, [topic.name for topic in wanted])
    return wanted


async def _await_assignments(call: ControlCall) -> None:
    """Give the members that have rejoined a few seconds to complete their rebalance.

    This is needed for kafkajs, which cannot compute an assignment while its topic is missing. It keeps fetching its old
    partitions until it gives up on the assignment, so it would read the first records of a recreated topic twice.

    The wait takes at most a quarter of the call's remaining time, because the later steps must not time out.
    """
    clock = call.cluster.clock
    deadline_ms = clock.monotonic_ms() + min(SILENCE_MS, call.remaining_ms / 4)

    async def attempt() -> None:
        if clock.monotonic_ms() < deadline_ms and any(await call.run_on_brokers(_has_unassigned_group)):
            raise NotYet("a member that has rejoined its group has no assignment yet")

    await call.retry(attempt)


def _has_unassigned_group(context: NodeContext) -> bool:
    coordinator = context.broker.groups
    return any(
        shard.groups[group_id].state_name == "CompletingRebalance"
        for shard in coordinator.runtime.shards
        for group_id in shard.dissolved & shard.groups.keys()
    )


def held_for_members(seed: Seed) -> list[int]:
    """Return the APIs whose requests stay paused while group members rejoin.

    Produce is always paused. If the cluster has initial records (`seed.records`), ListOffsets is paused too, so that a
    consumer that starts at `latest` starts after those records.
    """
    return [apis.PRODUCE, apis.LIST_OFFSETS] if seed.records else [apis.PRODUCE]


async def _replace_state(call: ControlCall, seed: Seed, keep: Collection[KeptKind]) -> tuple[set[str], set[str]]:
    """Replace topics, groups and schemas. Returns the names of the deleted topics and groups."""
    deleted_topics, deleted_groups = await _replace_topics(call, seed), set[str]()
    expelled: set[MemberKey] = set()
    await call.retry(partial(_dissolve_groups, call, deleted_groups, expelled))
    await fence_commits(call, expelled)
    await create_seed(Seed(schemas=seed.schemas, groups=seed.groups), call, keeps_settings="settings" in keep)
    return deleted_topics, deleted_groups


async def _replace_topics(call: ControlCall, seed: Seed) -> set[str]:
    """Delete all topics, and create those of `seed`.

    Returns the names of the deleted topics.
    """
    counts = {topic.name: max(topic.partitions, 0) for topic in seed.topics}
    await call.retry(partial(remember_topics, call, counts))
    await call.cluster.run_unless_paused(sequences.watch_sequences)
    deleted: set[str] = set()

    async def delete() -> None:
        names = await call.run_on_any_broker(_topic_names)
        deleted.update(names)  # before the request, whose response can be lost
        await call.run_on_any_broker(_delete_topics, names)

    await call.retry(delete)
    call.cluster.singleton(DeletedTopics).names.update(deleted)
    await call.wait_for_metadata()
    last_sequences = sequences.merged(await call.cluster.run_unless_paused(sequences.read_sequences))
    await create_seed(Seed(seed.topics), call)
    await sequences.carry_over(call, last_sequences, {})
    return deleted


async def _dissolve_groups(call: ControlCall, done: set[str], expelled: set[MemberKey]) -> None:
    """Expel the members of all groups and delete the groups, skipping the groups in `done`.

    The groups are added to `done`, and their members to `expelled`.

    A retry must not process a group twice, because members that have already rejoined belong to the next test.
    """
    for node in call.brokers:
        members, unaware = await call.run_on(node, _groups)
        # Tell all brokers, because the coordinator can move before the next heartbeat.
        in_use = {group_id for group_id, ids in members.items() if ids} | unaware
        await call.run_on_brokers(_note_dissolved, sorted(in_use))
        expelled.update((group_id, each) for group_id in members.keys() - done for each in members[group_id])
        for group_id in members:
            if group_id not in done:
                await call.run_on(node, _dissolve, group_id)
                done.add(group_id)


def _check_deletable(context: NodeContext) -> None:
    """Raise ControlError if the reset has topics to delete but delete.topic.enable is false.

    This check runs before anything changes. It sees only the broker's config: if only a separate controller disables
    deletion, the reset fails later, when it deletes the topics.
    """
    if not context.broker.config.bool("delete.topic.enable") and (names := _topic_names(context)):
        raise ControlError(
            CONFLICT, f"would delete the topic {names[0]}, but delete.topic.enable is false", prefix="reset "
        )


def _topic_names(context: NodeContext) -> list[str]:
    return [name for name in context.broker.metadata.image.topics.by_name if name not in INTERNAL_TOPICS]


def _definitions(context: NodeContext) -> Mapping[str, NewTopic]:
    return definitions_in(context.broker.metadata.image)


def _delete_topics(context: NodeContext, names: list[str]) -> Work[None]:
    if names:
        yield from context.run(topics.delete_topics(names, if_exists=True))


def _note_dissolved(context: NodeContext, group_ids: list[str]) -> None:
    context.broker.groups.dissolved.update(group_ids)


def _groups(context: NodeContext) -> tuple[dict[str, list[str]], set[str]]:
    """Return the member ids of each group of this broker, and the groups whose expelled members will come back."""
    runtime = context.broker.groups.runtime
    if runtime.is_loading:
        raise KafkaError(errors.COORDINATOR_LOAD_IN_PROGRESS)
    members = {group_id: list(group.members) for shard in runtime.shards for group_id, group in shard.groups.items()}
    return members, groups_with_unaware_members(context)


def _dissolve(context: NodeContext, group_id: str) -> Work[None]:
    try:
        is_share = group_of(context, group_id).type_name == groups.SHARE
        if remove_members(context, group_id):
            context.broker.groups.dissolved.add(group_id)
        if is_share:  # the share coordinator has state of the group too
            yield from context.run(groups.delete_group(group_id))
        else:
            yield from commit(context, group_id, lambda shard: shard.listing.delete_groups([group_id]))
    except KafkaError as error:
        # If a member has already rejoined, its share group stays. The offsets were deleted with their topics.
        if error.code not in (errors.GROUP_ID_NOT_FOUND, errors.NON_EMPTY_GROUP):
            raise


def _check_aware(context: NodeContext, held_ms: float) -> None:
    """Raise NotYet until the expelled members have noticed their removal.

    The reset waits for this because such members keep reading from their old positions until they notice.
    """
    for group_id, member_id in tracker_of(context.broker).unaware(held_ms):
        raise NotYet(
            f"member {member_id} of group {group_id} has not joined again since it was expelled. {_HOW_TO_GO_ON}"
        )


def _finish(context: NodeContext) -> None:
    context.broker.groups.events.clear()
    if "registry" in context.services and SCHEMAS_TOPIC not in context.broker.metadata.image.topics.by_name:
        raise NotYet("the Schema Registry has no topic")
