"""Cases for transactions within a partition: markers, the last stable offset, and aborted and open transactions.

The cases use no coordinator, so that they control when markers are written. Transaction verification must therefore be
disabled on the leader.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from compat.kit.differential.cases import case
from compat.kit.differential.run import Run, Topic, batch, records_for
from klamm.kproto.messages.delete_records import DeleteRecordsRequest
from klamm.kproto.messages.describe_producers import DescribeProducersRequest
from klamm.kproto.messages.fetch import FetchRequest
from klamm.kproto.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from klamm.kproto.messages.list_offsets import ListOffsetsRequest
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.messages.write_txn_markers import WriteTxnMarkersRequest

PRODUCE = 10
"""The Produce version that these cases send. From v12 on, the leader would add the partition to the transaction."""
_VERIFY = "transaction.partition.verification.enable"
_BROKER = 4


@contextmanager
def unverified(run: Run) -> Iterator[None]:
    """Disable transaction verification within a `with` block.

    The broker then accepts a transaction's first batch without asking the transaction coordinator.
    """

    def alter(operation: int) -> None:
        config = {"name": _VERIFY, "config_operation": operation, "value": None if operation else "false"}
        resource = {"resource_type": _BROKER, "resource_name": "", "configs": [config]}
        answer = run.quiet(IncrementalAlterConfigsRequest, 1, resources=[resource], validate_only=False).responses[0]
        if answer.error_code:
            raise RuntimeError(f"{_VERIFY}: error {answer.error_code}, {answer.error_message}")
        run.settle()

    alter(0)
    try:
        yield
    finally:
        alter(1)


def write(run: Run, topic: Topic, producer: int, note: str, sequence: int = 0, **more: Any) -> None:
    """Produce two records, by default in a transaction."""
    options = {"producer_epoch": 0, "transactional": True, **more}
    data = batch(b"a", b"b", producer_id=producer, base_sequence=sequence, **options)
    transactional_id = "txn" if options["transactional"] else None
    run.ask(ProduceRequest, PRODUCE, note, **records_for(topic, data, transactional_id=transactional_id))


def marker(producer: int, *places: tuple[str, list[int]], commit: bool = True, epoch: int = 0, coordinator: int = 0,
           transactions: int = 0) -> dict[str, Any]:  # fmt: skip
    return {
        "producer_id": producer,
        "producer_epoch": epoch,
        "transaction_result": commit,
        "topics": [{"name": name, "partition_indexes": indexes} for name, indexes in places],
        "coordinator_epoch": coordinator,
        "transaction_version": transactions,
    }


def end(run: Run, topic: Topic, producer: int, note: str, version: int = 1, **more: Any) -> None:
    run.ask(WriteTxnMarkersRequest, version, note, markers=[marker(producer, (topic.name, [0]), **more)])


def look(run: Run, topic: Topic, note: str, offset: int = 0) -> None:
    """Inspect partition 0 with Fetch and ListOffsets in both isolation levels, and with DescribeProducers."""
    for isolation in (0, 1):
        row = {"partition": 0, "fetch_offset": offset, "partition_max_bytes": 1 << 20}
        wants = [{"topic": topic.name, "topic_id": topic.topic_id, "partitions": [row]}]
        run.ask(FetchRequest, 12, f"{note}, isolation {isolation}", replica_id=-1, max_wait_ms=0, min_bytes=0,
                isolation_level=isolation, topics=wants)  # fmt: skip
        for timestamp in (-1, -2):
            rows = [{"name": topic.name, "partitions": [{"partition_index": 0, "timestamp": timestamp}]}]
            run.ask(ListOffsetsRequest, 7, f"{note}, isolation {isolation}, {timestamp}", replica_id=-1,
                    isolation_level=isolation, topics=rows)  # fmt: skip
    run.ask(DescribeProducersRequest, 0, note, topics=[{"name": topic.name, "partition_indexes": [0]}])


@case
def places(run: Run) -> None:
    """Send WriteTxnMarkers for existing and unknown partitions, with producer ids that the log has never seen."""
    topic = run.topic(2)
    for version in run.versions(WriteTxnMarkersRequest):
        one, other = run.producer_id(), run.producer_id()

        def ask(note: str, *markers: dict[str, Any], version: int = version) -> None:
            run.ask(WriteTxnMarkersRequest, version, note, markers=list(markers))

        ask("no markers")
        ask("no topics", marker(one))
        ask("no partitions", marker(one, (topic.name, [])))
        ask("two partitions", marker(one, (topic.name, [0, 1])))
        with run.client.patience(2.0):
            ask("a partition twice", marker(one, (topic.name, [0, 0])))
        ask("an unknown partition", marker(one, (topic.name, [9])))
        ask("a known and an unknown one", marker(one, (topic.name, [0, 9])))
        ask("an unknown topic", marker(one, ("no.such.topic", [0])))
        ask("an invalid topic", marker(one, ("", [0])))
        ask("a producer twice", marker(one, (topic.name, [0])), marker(one, (topic.name, [1]), commit=False))
        ask("two producers", marker(one, (topic.name, [0])), marker(other, (topic.name, [0])))
        ask("epoch -1", marker(one, (topic.name, [0]), epoch=-1))
        ask("coordinator epoch -1", marker(one, (topic.name, [0]), coordinator=-1))
    look(run, topic, "at the end")


@case
def epochs(run: Run) -> None:
    """Send WriteTxnMarkers with various producer and coordinator epochs, to see which can end a transaction."""
    with unverified(run):
        for version in run.versions(WriteTxnMarkersRequest):
            for transactions in (0, 1, 2) if version >= 2 else (0,):
                topic, producer, sequence = run.topic(), run.producer_id(), 0
                for note, epoch, coordinator in (
                    ("the epoch of the transaction", 3, 5),
                    ("a lower one", 2, 5),
                    ("the next one", 4, 5),
                    ("the next one again", 4, 5),
                    ("a lower coordinator epoch", 5, 4),
                    ("a higher coordinator epoch", 5, 6),
                    ("the highest one", 32767, 6),
                ):
                    note = f"transactions {transactions}: {note}"
                    current = max(epoch - 1, 3)
                    write(run, topic, producer, note, sequence, producer_epoch=current)
                    end(run, topic, producer, note, version, epoch=epoch, coordinator=coordinator,
                        transactions=transactions)  # fmt: skip
                    look(run, topic, note)


@case
def committed_and_aborted(run: Run) -> None:
    """Interleave several producers. The last stable offset stays at the start of the oldest open transaction."""
    with unverified(run):
        topic = run.topic()
        one, two, three = (run.producer_id() for _ in range(3))
        write(run, topic, three, "outside of a transaction", transactional=False)
        write(run, topic, one, "first")
        write(run, topic, two, "second")
        write(run, topic, three, "beside them", 2, transactional=False)
        write(run, topic, one, "outside of its open transaction", 2, transactional=False)
        look(run, topic, "two open")
        end(run, topic, two, "the second aborts", commit=False)
        look(run, topic, "one open")
        write(run, topic, two, "the second begins again", 2)
        end(run, topic, one, "the first commits")
        look(run, topic, "the first has committed")
        end(run, topic, two, "the second commits")
        write(run, topic, one, "the first again", 2)
        end(run, topic, one, "the first aborts", commit=False)
        look(run, topic, "at the end")
        for offset in range(0, 20, 3):
            look(run, topic, f"from {offset}", offset)


@case
def records_deleted(run: Run) -> None:
    """DeleteRecords can delete up to the high watermark, including records of open and aborted transactions."""
    with unverified(run):
        topic = run.topic()
        one, two = run.producer_id(), run.producer_id()
        write(run, topic, one, "first")
        write(run, topic, two, "second")
        end(run, topic, one, "aborted", commit=False)
        for offset in (1, 3, -1):
            rows = [{"name": topic.name, "partitions": [{"partition_index": 0, "offset": offset}]}]
            run.ask(DeleteRecordsRequest, 2, f"below {offset}", topics=rows, timeout_ms=1000)
            look(run, topic, f"below {offset}", max(offset, 0))
        write(run, topic, two, "goes on", 2)
        end(run, topic, two, "commits")
        look(run, topic, "at the end", 5)
