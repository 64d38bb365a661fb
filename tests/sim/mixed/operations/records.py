"""Writes records, and checks every way to read them."""

from dataclasses import dataclass

from klamm.kproto import compression, errors
from klamm.kproto.records import Record, batches, build_batch, iter_records
from tests.sim.clients.client import RetriableFailure
from tests.sim.clients.committed import data_batches
from tests.sim.mixed.model.cluster import Refused
from tests.sim.mixed.model.partition import Sent
from tests.sim.mixed.operations.table import operation, partitions
from tests.sim.mixed.worker import TIMEOUT_MS, request

LATEST, EARLIEST, MAX_TIMESTAMP = -1, -2, -3
SEQUENCE_ERRORS = ("OUT_OF_ORDER_SEQUENCE_NUMBER", "UNKNOWN_PRODUCER_ID", "INVALID_PRODUCER_EPOCH")


def new_records(worker, partition, transaction=None):
    """Add a batch to the model. Some keys are unique, so that compaction must keep their records."""
    draw = worker.draw
    batch = []
    for _ in range(draw.randint(1, 5)):
        number = worker.world.new_number()
        key = f"k{draw.randrange(3)}" if worker.chance(0.7) else f"unique{number}"
        value = None if worker.chance(0.15) else str(number).encode() * draw.choice((1, 1, 10, 60))
        timestamp = worker.model.time_ms - draw.choice((0, 0, 300))
        sent = Sent(number, partition.topic, partition.index, key.encode(), value, timestamp, transaction)
        worker.model.send(sent)
        batch.append(sent)
    return batch


async def send(worker, partition, batch, *, acks=-1, version=None, transactional_id=None, refusals=(), **producer):
    rows = [
        Record(index, each.timestamp, each.key, each.value, (("number", b"%d" % each.number),))
        for index, each in enumerate(batch)
    ]
    for sent in batch:
        sent.attempts += 1
    codec = worker.draw.choice((compression.NONE, compression.NONE, compression.LZ4))
    data = build_batch(rows, compression=codec, transactional=transactional_id is not None, **producer)
    topic = {
        "name": partition.topic,
        "topic_id": partition.topic_id,
        "partition_data": [{"index": partition.index, "records": data}],
    }
    message = request(
        "Produce", version, transactional_id=transactional_id, acks=acks, timeout_ms=TIMEOUT_MS, topic_data=[topic]
    )
    worker.note("sends records", batch[0].number, "to", batch[-1].number, "to", partition, "acks", acks, producer)
    response = await worker.ask_leader(partition, message, refusals=(*refusals, "RECORD_LIST_TOO_LARGE"))
    base_offset = response.responses[0].partition_responses[0].base_offset
    worker.note("record", batch[0].number, "is at", partition, "offset", base_offset)
    if acks == -1:
        for offset, sent in enumerate(batch, base_offset):
            worker.model.partition(partition).store(offset, sent)


@operation("Produce", on=partitions, weight=6)
async def produce(worker, partition):
    await send(worker, partition, new_records(worker, partition), acks=worker.draw.choice((-1, -1, 1)))


@dataclass
class IdempotentProducer:
    producer_id: int
    sequence: int = 0
    batch: list | None = None
    """The batch that must be sent again."""


@operation("InitProducerId", "Produce", on=partitions, weight=4)
async def produce_idempotently(worker, partition):
    """Send a new batch, or repeat the last one. The repetition can follow many other operations."""
    sessions = worker.world.sessions
    key = "idempotent", worker.name, partition
    if key not in sessions:
        response = await worker.ask_any(request("InitProducerId", transactional_id=None, transaction_timeout_ms=1))
        worker.world.cluster.new_producer_id(response.producer_id)
        sessions[key] = IdempotentProducer(response.producer_id)
    producer = sessions[key]
    producer.batch = producer.batch or new_records(worker, partition)
    header = {"producer_id": producer.producer_id, "producer_epoch": 0, "base_sequence": producer.sequence}
    try:
        await send(worker, partition, producer.batch, refusals=SEQUENCE_ERRORS, **header)
    except Refused:
        del sessions[key]
        raise
    if worker.chance(0.7):  # otherwise act as if the response had been lost
        producer.sequence += len(producer.batch)
        producer.batch = None


async def produce_by_control(worker, partition, transaction=None, state=None):
    batch = new_records(worker, partition, transaction)
    rows = [
        {"key": each.key, "value": each.value, "timestamp": each.timestamp, "headers": {"number": str(each.number)}}
        for each in batch
    ]
    gap = worker.draw.choice((0, 0, 3))
    worker.note("sends records", batch[0].number, "to", batch[-1].number, "to", partition, state, "gap", gap)

    def allow_repeats():
        for sent in batch:
            sent.may_lack_sequence = transaction is None

    # The control writes without a producer id if it gets none in time.
    timer = worker.world.cluster.loop.call_later(0.9, allow_repeats)
    result = await worker.control_on(
        partition,
        "produce",
        partition=partition.index,
        records=rows,
        gap=gap,
        transaction=state,
        refusals=("has no partition", "RECORD_LIST_TOO_LARGE", "EPOCH", "FENCED", "TXN_STATE", "ABORTABLE"),
    )
    timer.cancel()
    worker.note("record", batch[0].number, "is at", partition, "offset", result["records"][0]["offset"])
    for sent, written in zip(batch, result["records"], strict=True):
        worker.model.partition(partition).store(written["offset"], sent)
    return result


@operation("produce", on=partitions, weight=2)
async def produce_control(worker, partition):
    await produce_by_control(worker, partition)


# -- reading --


def check_record(log, record, *, is_committed=None):
    """Check a record that was read. `is_committed` is None if the reader does not filter transactions."""
    sent = log.model.sent.get(int(dict(record.headers)["number"]))
    found = log.partition.topic, log.partition.index, record.key, record.value, record.timestamp
    if sent is None or found != (sent.topic, sent.index, sent.key, sent.value, sent.timestamp):
        log.fail(f"nobody has sent {record}")
    log.store(record.offset, sent)
    if sent.transaction is not None and is_committed is not None:
        sent.transaction.resolve(is_committed, f"record {sent.number} at {log.partition} offset {record.offset}")
    return sent


def _fetch_request(worker, partition, offset, isolation_level):
    size = worker.draw.choice((1, 700, 100_000, 100_000))
    row = {"partition": partition.index, "fetch_offset": offset, "partition_max_bytes": size}
    topics = [{"topic_id": partition.topic_id, "partitions": [row]}]
    return request("Fetch", max_wait_ms=20, min_bytes=1, isolation_level=isolation_level, topics=topics)


async def fetch_once(worker, partition, offset, isolation_level):
    """Fetch and check. Returns the visible records by offset and the next offset, or None if it is out of range."""
    log = worker.model.partition(partition)
    deleted_before = log.start
    message = _fetch_request(worker, partition, offset, isolation_level)
    response = await worker.ask_leader(partition, message, is_read=True, expected=["OFFSET_OUT_OF_RANGE"])
    found = response.responses[0].partitions[0]
    log = worker.model.partition(partition)
    if found.error_code == errors.OFFSET_OUT_OF_RANGE:
        if offset in log.records and log.must_exist(offset):
            log.fail(f"the record at offset {offset} is out of range")
        return None
    log.check_start(found.log_start_offset, deleted_before)
    return _check_fetched(log, found, offset, isolation_level)


def _check_fetched(log, found, offset, isolation_level):
    stored = set()
    visible = {}
    for batch, is_aborted in data_batches(found):
        for record in iter_records(batch):
            if record.offset < offset:
                continue
            sent = check_record(log, record, is_committed=not is_aborted if isolation_level else None)
            log.epochs[record.offset] = batch.partition_leader_epoch
            stored.add(record.offset)
            if not is_aborted:
                visible[record.offset] = sent
    next_offset = max((batch.next_offset for batch in batches(memoryview(found.records or b""))), default=offset)
    log.check_complete(stored, offset, next_offset)
    return visible, next_offset


@operation("Fetch", on=partitions, is_read=True, weight=3)
async def fetch(worker, partition):
    end = worker.model.partition(partition).end
    await fetch_once(worker, partition, worker.draw.randint(0, end), worker.draw.randrange(2))


@operation("Fetch", on=partitions, is_read=True)
async def fetch_from_any_replica(worker, partition):
    """Read from a replica that may be behind (KIP-392). What it does return must be right."""
    offset = worker.draw.randint(0, worker.model.partition(partition).end)
    node_id = worker.draw.choice(worker.world.state(partition).replicas)
    response = await worker.ask(node_id, _fetch_request(worker, partition, offset, 1), refusals=["OFFSET_OUT_OF_RANGE"])
    _check_fetched(worker.model.partition(partition), response.responses[0].partitions[0], offset, 1)


@operation("Fetch", "ListOffsets", on=partitions, is_read=True)
async def read_whole_log(worker, partition):
    """Read as a consumer with read_committed does. It must reach the end that ListOffsets has returned."""
    log = worker.model.partition(partition)
    end = (await list_offset(worker, partition, LATEST, 1)).offset
    offset = (await list_offset(worker, partition, EARLIEST)).offset
    swaps = worker.world.storage.swaps
    visible = {}
    while offset < end:
        read = await fetch_once(worker, partition, offset, 1)
        if read is None or read[1] == offset:
            raise RetriableFailure(f"{partition} has nothing at offset {offset}, but ends at {end}")
        visible |= read[0]
        offset = read[1]
    # A reader that takes longer than delete.retention.ms may miss a tombstone.
    if worker.world.is_calm and worker.world.storage.swaps == swaps:
        log.check_not_revived(visible, end)


async def list_offset(worker, partition, timestamp, isolation_level=0):
    topics = [{"name": partition.topic, "partitions": [{"partition_index": partition.index, "timestamp": timestamp}]}]
    message = request("ListOffsets", replica_id=-1, isolation_level=isolation_level, topics=topics)
    return (await worker.ask_leader(partition, message, is_read=True)).topics[0].partitions[0]


@operation("ListOffsets", on=partitions, is_read=True, weight=2)
async def list_ends(worker, partition):
    log = worker.model.partition(partition)
    deleted_before = log.start
    known_end = log.end
    start = (await list_offset(worker, partition, EARLIEST)).offset
    worker.model.partition(partition).check_start(start, deleted_before)
    stable_end = (await list_offset(worker, partition, LATEST, 1)).offset
    end = (await list_offset(worker, partition, LATEST)).offset
    log.check_end(end, max(known_end, stable_end))


@operation("ListOffsets", on=partitions, is_read=True)
async def search_by_time(worker, partition):
    log = worker.model.partition(partition)
    deleted_before = log.start
    known = dict(log.records)
    wanted = worker.draw.choice([MAX_TIMESTAMP, *(sent.timestamp for sent in known.values())])
    found = await list_offset(worker, partition, wanted)
    log = worker.model.partition(partition)
    # In Kafka, deleted records count for the maximum until their segment is removed.
    if wanted != MAX_TIMESTAMP and 0 <= found.offset < deleted_before:
        log.fail(f"the search for time {wanted} returns the deleted offset {found.offset}")
    if found.offset in known and known[found.offset].timestamp != found.timestamp:
        log.fail(f"the search for time {wanted} returns a wrong timestamp for offset {found.offset}")
    for offset, sent in known.items():
        if wanted == MAX_TIMESTAMP:  # there is no result if the newest record is not committed yet
            is_better = found.offset >= 0 and sent.timestamp > found.timestamp
        else:
            is_better = sent.timestamp >= wanted and not 0 <= found.offset <= offset
        if is_better and log.must_exist(offset) and not (found.offset < 0 and _may_end_search(log, wanted, offset)):
            log.fail(f"the search for time {wanted} returns offset {found.offset} instead of {offset}")


def _may_end_search(log, wanted, offset):
    """Return whether a removed record before `offset` may have a timestamp of at least `wanted`.

    Kafka searches only the first segment that has had such a record, and finds nothing if that is gone.
    """
    for sent in log.model.sent.values():
        if (sent.topic, sent.index) == log.partition[:2] and sent.timestamp >= wanted:
            is_placed = log.records.get(sent.offset) is sent
            if not is_placed or (sent.offset < offset and not log.must_exist(sent.offset)):
                return True
    return False


@operation("OffsetForLeaderEpoch", on=partitions, is_read=True)
async def find_end_of_epoch(worker, partition):
    log = worker.model.partition(partition)
    known = dict(log.epochs)
    wanted = worker.draw.choice([0, *known.values()])
    topics = [{"topic": partition.topic, "partitions": [{"partition": partition.index, "leader_epoch": wanted}]}]
    message = request("OffsetForLeaderEpoch", replica_id=-1, topics=topics)
    end = (await worker.ask_leader(partition, message, is_read=True)).topics[0].partitions[0].end_offset
    log = worker.model.partition(partition)
    for offset, epoch in known.items():
        if (offset < end) != (epoch <= wanted) and log.must_exist(offset):
            log.fail(f"epoch {wanted} ends at {end}, but offset {offset} has epoch {epoch}")


@operation("records", "wait", on=partitions, is_read=True)
async def records_control(worker, partition):
    log = worker.model.partition(partition)
    deleted_before = log.start
    stable_end = (await list_offset(worker, partition, LATEST, 1)).offset if worker.world.is_calm else 0
    records = await worker.control_on(partition, "records", partition=partition.index, allow=["hidden-records"])
    log = worker.model.partition(partition)
    for record in records:
        check_record(log, record, is_committed=True)
    offsets = {record.offset for record in records}
    if worker.world.is_calm and min(offsets, default=deleted_before) < deleted_before:
        log.fail(f"the records control returns the deleted offset {min(offsets)}")
    last = max([stable_end - 1, *offsets])
    required = {at for at, sent in log.records.items() if at <= last and sent.is_committed and log.must_exist(at)}
    if missing := required - offsets:
        log.fail(f"the records control skips offset {min(missing)}")
    if required:
        await worker.control_on(partition, "wait", partition=partition.index, records=len(required))
