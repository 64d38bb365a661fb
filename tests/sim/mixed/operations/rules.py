"""Adds fault rules, and calls the controls that only report."""

from klamm.kproto.records import CorruptBatch, batches, check_crc
from tests.sim.checks.history import Violation
from tests.sim.mixed.operations.records import fetch_once
from tests.sim.mixed.operations.table import operation, partitions
from tests.sim.mixed.worker import request

_CLIENT_RULES = (
    {"do": "lose_response", "api": "Produce"},
    {"do": "lose_response", "api": ["EndTxn", "TxnOffsetCommit", "OffsetCommit"]},
    {"do": "lose_request", "api": "*Heartbeat"},
    {"do": "error", "api": "Produce", "error": "NOT_LEADER_OR_FOLLOWER"},
    {"do": "delay", "api": "Produce", "ms": 300},
    {"do": "hold", "api": ["Fetch", "EndTxn"]},
)


@operation("fault", "clear")
async def inject_fault(worker, _):
    if len(worker.world.cluster.brokers) > 1 and worker.chance(0.4):
        rule = {"do": "hold", "follower": worker.draw.choice(("*", worker.any_broker()))}
    else:
        rule = {**worker.draw.choice(_CLIENT_RULES), "times": 3, "client_id": "w?"}
    worker.note("adds the rule", rule)
    added = await worker.control("fault", **rule)
    await worker.client.rest(700)
    await worker.control("clear", id=added["id"])


@operation("fault", "Fetch", "clear", on=partitions, is_read=True, weight=0.5)
async def corrupt_fetch(worker, partition):
    """Fetch under a `corrupt` rule, and then read the same records whole. Only this fetch uses version 16."""
    offset = worker.draw.randint(0, worker.model.partition(partition).end)
    row = {"partition": partition.index, "fetch_offset": offset, "partition_max_bytes": 100_000}
    topics = [{"topic_id": partition.topic_id, "partitions": [row]}]
    message = request("Fetch", 16, max_wait_ms=20, min_bytes=1, topics=topics)
    added = await worker.control("fault", do="corrupt", api="Fetch", version=16, client_id=worker.name, times=0)
    try:
        response = await worker.ask_leader(partition, message, refusals=["OFFSET_OUT_OF_RANGE"])
    finally:
        await worker.control("clear", id=added["id"])
    fetched = list(batches(memoryview(response.responses[0].partitions[0].records or b"")))
    with_records = [batch.base_offset for batch in fetched if batch.count and not batch.is_control]
    corrupt = [batch.base_offset for batch in fetched if _fails_crc_check(batch)]
    worker.note("fetches corrupt batches", corrupt, "of", with_records, "from", partition)
    may_miss = not worker.world.is_calm  # a reset can remove the rule, and another rule can take the fetch
    if (corrupt or not may_miss) and corrupt != with_records[:1]:
        raise Violation(f"in {partition}, the batches {corrupt} are corrupt, instead of {with_records[:1]}")
    await fetch_once(worker, partition, offset, 0)


def _fails_crc_check(batch):
    try:
        check_crc(batch)
    except CorruptBatch:
        return True
    return False


@operation("note", "report", weight=0.3)
async def report(worker, _):
    text = f"note {worker.world.new_number()}"
    await worker.control("note", text=text)
    result = await worker.control("report")
    if not any(text in entry["text"] for entry in result["timeline"]):
        raise Violation(f"the report lacks {text}")


@operation("events", "requests", "recheck", weight=0.3)
async def list_activity(worker, _):
    await worker.control("events")
    await worker.control("requests", api="DeleteRecords", complete=False)
    await worker.control("recheck")
