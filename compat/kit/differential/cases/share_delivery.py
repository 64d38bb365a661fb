"""Cases for which records share group members get, how often, and for how long."""

from __future__ import annotations

import time
from typing import Any

from compat.kit.differential.cases import case
from compat.kit.differential.cases.share_fetch import ACCEPT, RELEASE, RENEW, Shared, acquired_only
from compat.kit.differential.cases.transactions import begin, rest
from compat.kit.differential.run import Run, batch, records_for
from klamm.kproto.messages.delete_records import DeleteRecordsRequest
from klamm.kproto.messages.end_txn import EndTxnRequest
from klamm.kproto.messages.produce import ProduceRequest


@case
def limits_of_a_share_fetch(run: Run) -> None:
    for mode in (0, 1):
        shared = Shared(run)
        shared.produce(5, 5, 10, 1, 1, 1, 7)
        shared.stay()
        a = shared.member()
        limits: dict[str, dict[str, Any]] = {
            "3 records": {"max_records": 3},
            "6 records": {"max_records": 6},
            "batches of 2": {"batch_size": 2},
            "no records": {"max_records": 0},
            "negative": {"max_records": -1},
            "no batch": {"batch_size": 0},
        }
        for note, values in limits.items():
            a.fetch(f"{mode}: {note}", share_acquire_mode=mode, **values)
            a.leave(f"{mode}: {note}")
    a.fetch("unknown mode", share_acquire_mode=2)


@case
def deliveries_are_counted(run: Run) -> None:
    for limit in (2, 5, 8):
        shared = Shared(run, share_delivery_count_limit=str(limit))
        shared.produce(20, 20)
        a = shared.member()
        for number in range(limit + 3):
            answer = a.fetch(f"{limit}: {number}")
            for topic in answer.responses:
                rows = [(row.first_offset, row.last_offset, [RELEASE]) for row in topic.partitions[0].acquired_records]
                a.acknowledge(f"{limit}: {number} releases", *rows)
        shared.state.read(f"{limit}: archived")


@case
def locks_end(run: Run) -> None:
    shared = Shared(run, share_record_lock_duration_ms="1000", share_delivery_count_limit="2")
    shared.produce(3)
    a = shared.member()
    a.fetch("opens")
    a.fetch("after the lock", max_wait_ms=5000)
    a.acknowledge("one is accepted", (1, 1, [ACCEPT]))
    shared.produce(1)
    a.fetch("the next")
    time.sleep(1.5)
    a.acknowledge("too late", (3, 3, [ACCEPT]))
    a.fetch("the others are archived")


@case
def as_many_as_may_be_locked(run: Run) -> None:
    shared = Shared(run, share_partition_max_record_locks="100")
    shared.produce(60, 60, 60)
    a = shared.member()
    a.fetch("opens")
    a.fetch("no more")
    a.acknowledge("a few of the first", (0, 9, [ACCEPT]))
    a.fetch("still too many")
    a.acknowledge("some in the middle", (50, 99, [ACCEPT]))
    a.fetch("not from the start")
    a.acknowledge("the others", (10, 49, [ACCEPT]))
    a.fetch("the last")


@case
def share_groups_and_transactions(run: Run) -> None:
    # Use the current time, as markers do. Older records would get their own segment, which Kafka reads separately.
    now = {"timestamp": int(time.time() * 1000)}
    for level in ("read_committed", "read_uncommitted"):
        shared = Shared(run, share_isolation_level=level)
        shared.produce(2, **now)
        for commits in (True, False, None):
            producer = begin(run)
            identity = {"producer_id": producer.id, "producer_epoch": producer.epoch, "base_sequence": 0}
            data = batch(*[b"t"] * 3, transactional=True, **identity, **now)
            run.quiet(ProduceRequest, 12, **records_for(shared.topic, data, transactional_id=producer.name))
            if commits is not None:
                run.quiet(EndTxnRequest, 5, committed=commits, **producer.fields)
                rest(run, producer.name)
            shared.produce(1, **now)
        a = shared.member()
        answer = a.fetch(level, show=acquired_only)
        (rows,) = [partition.acquired_records for topic in answer.responses for partition in topic.partitions]
        a.fetch(f"{level}, more")
        a.acknowledge(f"{level}: a range with aborted records", (0, 11, [ACCEPT]))
        a.acknowledge(f"{level}: accepts all", *[(row.first_offset, row.last_offset, [ACCEPT]) for row in rows])
        shared.state.read(level)


@case
def where_a_share_group_begins(run: Run) -> None:
    for reset in ("earliest", "latest", "by_duration:PT1H"):
        shared = Shared(run, start=-1, share_auto_offset_reset=reset)
        shared.produce(3)
        a = shared.member()
        a.fetch(f"{reset}: opens")
        shared.produce(2)
        a.fetch(f"{reset}: more")
        shared.state.read(reset)


@case
def deleted_records(run: Run) -> None:
    shared = Shared(run)
    shared.produce(5, 5, 5)
    a = shared.member()
    a.fetch("the first", max_bytes=1)
    rows = [{"partition_index": 0, "offset": 10}]
    run.quiet(DeleteRecordsRequest, 2, topics=[{"name": shared.topic.name, "partitions": rows}], timeout_ms=5000)
    a.receive("after the deletion")
    a.acknowledge("deleted ones", (0, 4, [ACCEPT]))
    a.acknowledge("the rest", (10, 14, [ACCEPT]))
    shared.state.read("the end")
    b = Shared(run, start=50)
    b.produce(5)
    c = b.member(2)
    c.fetch("begins after the end")
    c.fetch("begins after the end, again")
    b.produce(50)
    c.fetch("begins after the end, reached")


@case
def what_a_share_fetch_waits_for(run: Run) -> None:
    shared = Shared(run, partitions=2)
    a = shared.member()
    a.fetch("nothing there", partitions=[0, 1])
    a.fetch("nothing there either")
    a.fetch("no waiting", max_wait_ms=0)
    shared.produce(5)
    shared.produce(5, partition=1)
    a.fetch("more bytes than there are", min_bytes=1000)
    a.fetch("both")
    shared.produce(50)
    shared.produce(50, partition=1)
    a.fetch("few records: those of one partition", max_records=20, show=acquired_only)
    a.fetch("those of the other one", max_records=20, show=acquired_only)


@case
def renewed_locks(run: Run) -> None:
    shared = Shared(run)
    shared.produce(4)
    a = shared.member()
    a.fetch("opens")
    a.acknowledge("renews", (0, 3, [RENEW]), is_renew_ack=True)
    a.acknowledge("renews some", (0, 3, [RENEW, ACCEPT, RENEW, RELEASE]), is_renew_ack=True)
    a.acknowledge("flag without renewal", (0, 0, [ACCEPT]), is_renew_ack=True)
    a.fetch("by a fetch", (2, 2, [RENEW]), is_renew_ack=True)
    a.epoch -= 1
    none: dict[str, Any] = {"max_wait_ms": 0, "min_bytes": 0, "max_bytes": 0, "max_records": 0, "batch_size": 0}
    a.fetch("by a fetch that fetches nothing", (2, 2, [RENEW]), is_renew_ack=True, **none)
    a.acknowledge("accepts", (2, 2, [ACCEPT]))
    shared.configure(share_renew_acknowledge_enable="false")
    a.fetch("more")
    a.acknowledge("not allowed", (3, 3, [RENEW]), is_renew_ack=True)


@case
def portions_that_are_delivered_again(run: Run) -> None:
    for mode in (0, 1):
        shared = Shared(run, share_delivery_count_limit="10")
        shared.produce(10, 10, 10)
        shared.stay()
        a = shared.member()
        a.fetch(f"{mode}: all")
        a.acknowledge(f"{mode}: releases some", (5, 9, [RELEASE]), (12, 14, [RELEASE]), (20, 29, [RELEASE]))
        for number in range(3):
            a.fetch(f"{mode}: 6 records {number}", max_records=6, share_acquire_mode=mode)
        a.leave(f"{mode}")
        a.fetch(f"{mode}: 6 records of all", max_records=6, share_acquire_mode=mode)
        a.fetch(f"{mode}: few bytes", max_bytes=1, share_acquire_mode=mode)
