"""Commits, deletes and reads the offsets of groups. Each commit has a unique offset."""

from tests.sim.checks.history import Violation
from tests.sim.clients.client import RetriableFailure
from tests.sim.mixed.model.cluster import Refused
from tests.sim.mixed.operations.table import operation, partitions
from tests.sim.mixed.worker import OFFSETS, request

GROUP_ERRORS = (
    "GROUP_ID_NOT_FOUND",
    "UNKNOWN_MEMBER_ID",
    "ILLEGAL_GENERATION",
    "STALE_MEMBER_EPOCH",
    "FENCED_MEMBER_EPOCH",
    "REBALANCE_IN_PROGRESS",
)
MEMBERLESS = ("plain", "other")
"""The groups that never have members."""


def groups(world):
    if OFFSETS not in world.image.topics.by_name:
        return []
    return [*MEMBERLESS, *world.choices.groups]


def offset_key(group, partition):
    return "offset", group, partition.topic, partition.index


def new_commit(worker, partition):
    """Return a new offset, and the `topics` of a request that commits it."""
    offset = worker.world.new_number()
    worker.model.commit_topics[offset] = partition.topic_id
    row = {"partition_index": partition.index, "committed_offset": offset, "committed_metadata": ""}
    return offset, [{"name": partition.topic, "topic_id": partition.topic_id, "partitions": [row]}]


async def commit(worker, group, partition, **member):
    offset, topics = new_commit(worker, partition)
    worker.model.committed_by_id.add(offset)
    worker.note("commits", offset, "for", group, partition)
    with worker.model.writing({offset_key(group, partition): offset}):
        message = request("OffsetCommit", group_id=group, topics=topics, **member)
        await worker.ask_coordinator(OFFSETS, group, message, refusals=GROUP_ERRORS)


@operation("FindCoordinator", "OffsetCommit", on=partitions, weight=4)
async def commit_offset(worker, partition):
    await commit(worker, worker.draw.choice(MEMBERLESS), partition)


@operation("seek", on=partitions)
async def seek(worker, partition):
    group = worker.draw.choice(MEMBERLESS)
    offset, _ = new_commit(worker, partition)
    worker.note("commits", offset, "for", group, partition)
    with worker.model.writing({offset_key(group, partition): offset}):
        await worker.control_on(partition, "seek", group=group, partition=partition.index, to=offset)


@operation("OffsetDelete", on=partitions)
async def delete_offset(worker, partition):
    await delete(worker, worker.draw.choice([*MEMBERLESS, *worker.world.choices.groups]), partition)


async def delete(worker, group, partition):
    refusals = ["GROUP_ID_NOT_FOUND"]
    if group not in MEMBERLESS:
        refusals.append("GROUP_SUBSCRIBED_TO_TOPIC")
    topics = [{"name": partition.topic, "partitions": [{"partition_index": partition.index}]}]
    worker.note("deletes the offset of", group, partition)
    with worker.model.writing({offset_key(group, partition): None}):
        message = request("OffsetDelete", group_id=group, topics=topics)
        await worker.ask_coordinator(OFFSETS, group, message, refusals=refusals)


@operation("DeleteGroups", on=groups, weight=0.5)
async def delete_group(worker, group):
    with worker.model.writing({("offset", group, ...): None, ("share offset", group, ...): None}):
        message = request("DeleteGroups", groups_names=[group])
        await worker.ask_coordinator(OFFSETS, group, message, refusals=["GROUP_ID_NOT_FOUND", "NON_EMPTY_GROUP"])


def _may_be_missing(worker, key, began):
    """Return whether an offset may have been deleted, directly or with its topic."""
    topics = worker.world.image.topics.by_id
    offsets = worker.model.register(key).values(began)
    if worker.model.maybe_for_predecessor.intersection(offsets):
        return True
    return any(offset is None or worker.model.commit_topics[offset] not in topics for offset in offsets)


def _check_offsets(worker, group, found, began):
    """Check a group's offsets, which are given by topic and partition index."""
    known = {key[2:] for key in worker.model.keys("offset", group)}
    for partition in sorted(known | found.keys()):
        key = "offset", group, *partition
        if partition in found or not _may_be_missing(worker, key, began):
            worker.model.check(key, found.get(partition), began)


@operation("OffsetFetch", on=groups, is_read=True, weight=3)
async def fetch_offsets(worker, group):
    began = worker.model.tick()
    names = worker.world.choices.topics
    topics = [{"name": name, "partition_indexes": [0, 1, 2]} for name in names]
    if not worker.world.has_open_transactions and worker.chance(0.5):
        topics = None  # this form omits a partition whose only offset is in an open transaction
    message = request("OffsetFetch", 9, groups=[{"group_id": group, "topics": topics}], require_stable=True)
    refusals = ["GROUP_ID_NOT_FOUND"] if group not in MEMBERLESS else []
    if worker.world.has_open_transactions:
        refusals.append("UNSTABLE_OFFSET_COMMIT")
    response = await worker.ask_coordinator(OFFSETS, group, message, is_read=True, refusals=refusals)
    rows = [(topic.name, row) for topic in response.groups[0].topics for row in topic.partitions]
    found = {(name, row.partition_index): row.committed_offset for name, row in rows if row.committed_offset >= 0}
    _check_offsets(worker, group, found, began)
    for key, offset in found.items():
        is_deleted = worker.model.commit_topics[offset] not in worker.world.image.topics.by_id
        may_be_for_successor = offset not in worker.model.committed_by_id and worker.world.was_recreated(key[0])
        if is_deleted and not may_be_for_successor:
            raise RetriableFailure(f"group {group} still has offset {offset} for the deleted topic {key[0]}")


@operation("offsets", is_read=True)
async def offsets_control(worker, _):
    group = worker.draw.choice(MEMBERLESS)
    began = worker.model.tick()
    try:
        result = await worker.control("offsets", group=group, refusals=[f"group {group} does not exist"])
    except Refused:
        result = {"partitions": []}
    rows = [row for row in result["partitions"] if row["offset"] is not None]
    if not worker.world.has_open_transactions:
        _check_offsets(worker, group, {(row["topic"], row["partition"]): row["offset"] for row in rows}, began)


@operation("ListGroups", "DescribeGroups", on=lambda world: groups(world)[:2], is_read=True, weight=2)
async def find_group(worker, group):
    """Check that a group with offsets exists."""
    began = worker.model.tick()
    if worker.chance(0.5):
        message = request("ListGroups")
    else:
        message = request("DescribeGroups", groups=[group])
    response = await worker.ask_coordinator(OFFSETS, group, message, is_read=True, expected=["GROUP_ID_NOT_FOUND"])
    exists = any(row.group_id == group and row.group_state != "Dead" for row in response.groups)
    if not exists and not all(_may_be_missing(worker, key, began) for key in worker.model.keys("offset", group)):
        raise Violation(f"{message[0]} does not know group {group}, which has offsets")
