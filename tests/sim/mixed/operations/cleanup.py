"""Removes old data: DeleteRecords, compaction and the passing of time."""

from tests.sim.mixed.model.cluster import RETENTION_MS, Refused
from tests.sim.mixed.model.partition import DAY_MS
from tests.sim.mixed.operations.table import all_partitions, operation, partitions
from tests.sim.mixed.worker import TIMEOUT_MS, request


@operation("DeleteRecords", "delete_records", on=partitions, weight=2)
async def delete_records(worker, partition):
    """Delete up to any offset, which is usually inside a batch."""
    log = worker.model.partition(partition)
    before = worker.draw.randint(worker.draw.choice((log.start, max(log.start, log.end - 3))), log.end)
    pending = worker.model.pending_deletions[partition.topic, partition.index]
    pending.append(before)
    eligible = worker.world.state(partition).elr
    worker.note("deletes", partition, "before", before)
    range_errors = [] if worker.world.is_calm else ["OFFSET_OUT_OF_RANGE", "before cannot be"]
    if worker.chance(0.3):
        await worker.control_on(
            partition, "delete_records", partition=partition.index, before=before, refusals=range_errors
        )
    else:
        topics = [{"name": partition.topic, "partitions": [{"partition_index": partition.index, "offset": before}]}]
        message = request("DeleteRecords", topics=topics, timeout_ms=TIMEOUT_MS)
        policy_errors = ["POLICY_VIOLATION"] if log.cleanup.compacts or not worker.world.is_calm else []
        try:
            await worker.ask_leader(partition, message, refusals=range_errors + policy_errors)
        except Refused:
            pending.remove(before)
            raise
    if eligible or worker.world.state(partition).elr:
        return  # a stopped replica that has missed the deletion can still be elected
    pending.remove(before)
    log.start = max(log.start, before)


@operation("compact", on=all_partitions, weight=2)
async def compact(worker, partition):
    await worker.control("compact", topic=partition.topic, refusals=["is not compacted"])


@operation("advance", weight=0.5)
async def advance(worker, _):
    model = worker.model
    span_ms = worker.draw.choice(worker.world.choices.advances_ms)
    worker.note("advances by", span_ms, "ms")
    model.advanced_ms += span_ms
    if model.advanced_ms >= DAY_MS:
        model.allow_expiry("security", "token")
    if model.advanced_ms >= RETENTION_MS:
        model.allow_expiry("offset")
        model.allow_expiry("transactional id")
    with model.writing({("members", ...): None}):
        await worker.control("advance", by=span_ms / 1000)
