"""Consumes with a share group, and changes the offsets of share groups."""

from klamm.kproto.records import batches, iter_records
from klamm.kproto.uuids import uuid_text
from klamm.metadata.image.image import GROUP_RESOURCE
from tests.sim.checks.history import Violation
from tests.sim.clients.client import RetriableFailure
from tests.sim.mixed.operations.offsets import GROUP_ERRORS
from tests.sim.mixed.operations.records import check_record, new_records, send
from tests.sim.mixed.operations.settings import alter
from tests.sim.mixed.operations.table import operation, partitions
from tests.sim.mixed.worker import OFFSETS, SHARE_STATE, request

READING, PARKED = "shares", "parked"
"""Nobody consumes with the second group, so only requests change its offsets."""
_ACCEPT, _RELEASE, _REJECT = 1, 2, 3
_DELIVERY_LIMIT = 5
_UNINITIALIZED = ["UNKNOWN_SERVER_ERROR"]
"""Kafka's error for a partition whose share state is deleted or not initialized yet."""


def _offset_key(group, partition):
    return "share offset", group, partition.topic, partition.index


@operation("ShareFetch", "ShareAcknowledge", on=partitions, weight=5)
async def consume(worker, partition):
    """Join the group, acquire some records, acknowledge most of them, and leave."""
    if not worker.world.image.config(GROUP_RESOURCE, READING):
        await alter(worker, GROUP_RESOURCE, READING, {"share.auto.offset.reset": "earliest"})
    member = {"group_id": READING, "member_id": uuid_text(worker.client.random.uuid())}
    await _join(worker, partition, member)
    began = worker.model.tick()
    acquired = await _acquire(worker, partition, member, began)
    if acquired and worker.chance(0.9):
        await _acknowledge(worker, partition, member, acquired, began)
    leave = request("ShareGroupHeartbeat", member_epoch=-1, **member)
    await worker.ask_coordinator(OFFSETS, READING, leave, refusals=GROUP_ERRORS)
    return acquired


@operation("ShareFetch", on=lambda world: partitions(world) if world.is_calm else [])
async def consume_to_the_end(worker, partition):
    batch = new_records(worker, partition)
    await send(worker, partition, batch)
    last = batch[-1].offset
    while acquired := await consume(worker, partition):
        if any(last in each for each in acquired):
            return
    raise RetriableFailure(f"the share group does not get offset {last} of {partition}")


async def _join(worker, partition, member):
    epoch = 0
    for _ in range(5):
        message = request("ShareGroupHeartbeat", member_epoch=epoch, subscribed_topic_names=[partition.topic], **member)
        response = await worker.ask_coordinator(OFFSETS, READING, message, refusals=GROUP_ERRORS)
        if response.assignment is not None and response.assignment.topic_partitions:
            return
        epoch = response.member_epoch
        await worker.client.rest()
    raise RetriableFailure(f"the share group has not assigned {partition}")


def _topics(partition, acknowledgements):
    row = {"partition_index": partition.index, "acknowledgement_batches": acknowledgements}
    return [{"topic_id": partition.topic_id, "partitions": [row]}]


async def _acquire(worker, partition, member, began):
    model = worker.model
    deleted_before = model.partition(partition).start
    message = request(
        "ShareFetch",
        share_session_epoch=0,
        max_wait_ms=50,
        min_bytes=1,
        max_records=worker.draw.choice((10, 100)),
        batch_size=10,
        topics=_topics(partition, []),
        forgotten_topics_data=[],
        **member,
    )
    response = await worker.ask_leader(partition, message, is_read=True, transient=_UNINITIALIZED)
    rows = [row for topic in response.responses for row in topic.partitions]
    acquired = [range(each.first_offset, each.last_offset + 1) for row in rows for each in row.acquired_records]
    worker.note("acquires", partition, acquired)
    for each in (each for row in rows for each in row.acquired_records):
        _check_delivery_count(worker, partition, each, began)
    data = [batch for row in rows for batch in batches(memoryview(row.records or b"")) if not batch.is_control]
    for record in (record for batch in data for record in iter_records(batch)):
        if not any(record.offset in each for each in acquired):
            continue
        log = worker.model.partition(partition)
        check_record(log, record)
        if record.offset < deleted_before:
            log.fail(f"a share group gets the deleted offset {record.offset}")
        fetched, accepted = model.accepted.get((partition, record.offset), (began, began))
        if accepted < began and not model.may_have_changed(_offset_key(READING, partition), since=fetched):
            log.fail(f"offset {record.offset} is delivered again after it was accepted")
    return acquired


def _check_delivery_count(worker, partition, acquired, began):
    """Check that the count includes each acknowledged release. Other deliveries may be lost in a failover."""
    model = worker.model
    count = acquired.delivery_count
    for offset in range(acquired.first_offset, acquired.last_offset + 1):
        releases = [
            (fetched, released)
            for fetched, released in model.released.get((partition, offset), ())
            if released < began and not model.may_have_changed(_offset_key(READING, partition), since=fetched)
        ]
        if not len(releases) < count <= _DELIVERY_LIMIT:
            model.partition(partition).fail(
                f"offset {offset} has delivery count {count} after {len(releases)} releases"
            )


async def _acknowledge(worker, partition, member, acquired, began):
    kind = worker.draw.choice((_ACCEPT, _ACCEPT, _ACCEPT, _RELEASE, _REJECT))
    rows = [{"first_offset": each[0], "last_offset": each[-1], "acknowledge_types": [kind]} for each in acquired]
    message = request("ShareAcknowledge", share_session_epoch=1, topics=_topics(partition, rows), **member)
    refusals = ["INVALID_RECORD_STATE"]
    earlier = [ticks for (each, _), ticks in worker.model.accepted.items() if each == partition]
    last_confirmed = max((fetched for fetched, accepted in earlier if accepted < began), default=0)
    if worker.model.may_have_changed(_offset_key(READING, partition), since=last_confirmed):
        refusals.append("INVALID_REQUEST")  # as in Kafka, a leader forgets all acquisitions once it notices new offsets
    await worker.ask_leader(partition, message, refusals=refusals, transient=_UNINITIALIZED)
    worker.note("acknowledges", partition, acquired, "with type", kind)
    ticks = began, worker.model.tick()
    for key in ((partition, offset) for each in acquired for offset in each):
        if kind == _RELEASE:
            worker.model.released.setdefault(key, []).append(ticks)
        else:
            worker.model.accepted[key] = ticks


@operation("settlements", is_read=True)
async def settlements_control(worker, _):
    """Check that a record is dropped only at the delivery limit."""
    result = await worker.control("settlements", group=READING, refusals=[f"group {READING} does not exist"])
    for row in result["records"]:
        least = _DELIVERY_LIMIT if row["outcome"] == "dropped" else 1
        if not least <= row["deliveries"] <= _DELIVERY_LIMIT:
            raise Violation(f"settlements lists {row}")


@operation("AlterShareGroupOffsets", on=partitions)
async def alter_share_offset(worker, partition):
    group = worker.draw.choice((READING, PARKED, PARKED))
    offset = worker.draw.randint(0, worker.model.partition(partition).end)
    row = {"partition_index": partition.index, "start_offset": offset}
    message = request(
        "AlterShareGroupOffsets", group_id=group, topics=[{"topic_name": partition.topic, "partitions": [row]}]
    )
    worker.note("sets the share offset of", group, partition, "to", offset)
    with worker.model.writing({_offset_key(group, partition): offset}):
        await worker.ask_coordinator(OFFSETS, group, message, refusals=["NON_EMPTY_GROUP", "FENCED_STATE_EPOCH"])


@operation("DeleteShareGroupOffsets", on=partitions, weight=0.5)
async def delete_share_offsets(worker, partition):
    group = worker.draw.choice((READING, PARKED, PARKED))
    message = request("DeleteShareGroupOffsets", group_id=group, topics=[{"topic_name": partition.topic}])
    refusals = ["NON_EMPTY_GROUP", "GROUP_ID_NOT_FOUND", "UNKNOWN_TOPIC_OR_PARTITION"]
    worker.note("deletes the share offsets of", group, partition.topic)
    with worker.model.writing({("share offset", group, partition.topic, ...): None}):
        await worker.ask_coordinator(OFFSETS, group, message, refusals=refusals)


def shared_partitions(world):
    return partitions(world) if SHARE_STATE in world.image.topics.by_name else []


@operation("DescribeShareGroupOffsets", on=shared_partitions, is_read=True)
async def describe_share_offset(worker, partition):
    world = worker.world
    began = worker.model.tick()
    known_end = worker.model.partition(partition).end
    is_current = all(world.is_current(machine.node_id) for machine in world.cluster.brokers if machine.is_running)
    topics = [{"topic_name": partition.topic, "partitions": [partition.index]}]
    message = request("DescribeShareGroupOffsets", groups=[{"group_id": PARKED, "topics": topics}])
    response = await worker.ask_coordinator(OFFSETS, PARKED, message, is_read=True)
    row = response.groups[0].topics[0].partitions[0]
    offset = row.start_offset
    if is_current and world.state(partition) is not None and not world.was_recreated(partition.topic):
        worker.model.check(_offset_key(PARKED, partition), None if offset < 0 else offset, began)
        # Nobody consumes with this group, so its lag includes every acknowledged record from its offset on.
        if offset >= 0 and 0 <= row.lag < known_end - offset:
            raise Violation(f"the lag of {partition} is {row.lag}, but it has offsets {offset} to {known_end - 1}")
