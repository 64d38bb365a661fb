"""Dead-letter topics of share groups (KIP-1191): they get the records that no member could process."""

from __future__ import annotations

from typing import Any

from compat.kit.differential.cases import case
from compat.kit.differential.cases.share_fetch import ACCEPT, GAP, REJECT, RELEASE, Shared
from compat.kit.differential.cases.share_state import ARCHIVED
from compat.kit.differential.run import Run, Topic
from klamm.kproto.messages.create_topics import CreateTopicsRequest
from klamm.kproto.messages.fetch import FetchRequest
from klamm.kproto.messages.read_share_group_state import ReadShareGroupStateRequest
from klamm.kproto.records import batches, iter_records

PREFIX = "dlq."


def create(run: Run, name: str, partitions: int = 1, **configs: str) -> Topic:
    rows = [{"name": key.replace("_", "."), "value": value} for key, value in configs.items()]
    asked = {
        "name": name, "num_partitions": partitions, "replication_factor": 1, "assignments": [], "configs": rows,
    }  # fmt: skip
    created = run.quiet(CreateTopicsRequest, 7, topics=[asked], timeout_ms=30000).topics[0]
    if created.error_code:
        raise RuntimeError(f"{name}: {created.error_message}")
    run.wait_for(name, partitions)
    return Topic(name, created.topic_id)


def dead_letters(run: Run, note: str, queue: Topic, count: int, partition: int = 0) -> None:
    """Wait until the dead-letter topic `queue` has `count` records, and save them for comparing the servers.

    Only keys, values and headers are saved, because batching and timestamps vary.
    """
    rows = [{"partition": partition, "fetch_offset": 0, "partition_max_bytes": 1 << 20}]
    values = {"max_wait_ms": 100, "min_bytes": 1, "session_epoch": -1, "max_bytes": 1 << 20}
    topics = [{"topic": queue.name, "partitions": rows}]
    for _ in run.attempts(f"fewer than {count} dead letters"):
        found = run.quiet(FetchRequest, 12, topics=topics, **values).responses[0].partitions[0]
        records = [record for one in batches(bytes(found.records or b"")) for record in iter_records(one)]
        if len(records) >= count:
            shown = [
                [_text(r.key), _text(r.value), [[name, _text(value)] for name, value in r.headers]] for r in records
            ]
            run.record("dead letters", 0, note, shown)
            return


def archived(shared: Shared, count: int) -> None:
    """Wait until the share coordinator's state shows the first `count` records of partition 0 as archived."""
    rows = [{"topic_id": shared.topic.topic_id, "partitions": [{"partition": 0, "leader_epoch": 0}]}]
    for _ in shared.run.attempts("records are not archived"):
        answer = shared.run.quiet(ReadShareGroupStateRequest, 0, group_id=shared.group, topics=rows)
        found = answer.results[0].partitions[0].state_batches
        if [(b.first_offset, b.last_offset, b.delivery_state) for b in found] == [(0, count - 1, ARCHIVED)]:
            return


def _text(value: bytes | None) -> Any:
    return None if value is None else value.decode()


@case
def records_that_nobody_could_process(run: Run) -> None:
    for copies in ("true", "false"):
        queue = create(run, PREFIX + run.new_name(), errors_deadletterqueue_group_enable="true")
        shared = Shared(
            run,
            errors_deadletterqueue_topic_name=queue.name,
            errors_deadletterqueue_copy_record_enable=copies,
            share_delivery_count_limit="2",
        )
        shared.produce(8, key=b"key")
        a = shared.member()
        a.fetch("opens")
        a.acknowledge("rejects some", (0, 0, [ACCEPT]), (1, 2, [REJECT]), (3, 3, [GAP]), (4, 7, [RELEASE]))
        dead_letters(run, f"{copies}: rejected", queue, 2)
        a.fetch("again")
        a.acknowledge("releases", (4, 7, [RELEASE]))
        a.fetch("nothing is left")
        dead_letters(run, f"{copies}: delivered too often", queue, 6)


@case
def partitions_of_dead_letters(run: Run) -> None:
    queue = create(run, PREFIX + run.new_name(), 2, errors_deadletterqueue_group_enable="true")
    shared = Shared(run, partitions=3, errors_deadletterqueue_topic_name=queue.name)
    a = shared.member()
    for index in range(3):
        shared.produce(1, partition=index)
        a.fetch(f"{index}", partitions=[index])
        batch = {"first_offset": 0, "last_offset": 0, "acknowledge_types": [REJECT]}
        rows = [{"partition_index": index, "acknowledgement_batches": [batch]}]
        a.acknowledge(f"{index}: rejects", topics=[{"topic_id": shared.topic.topic_id, "partitions": rows}])
        dead_letters(run, f"{index}", queue, 1 + index // 2, index % 2)


@case
def topics_without_dead_letters(run: Run) -> None:
    """Check that a share group archives rejected records even if its dead-letter topic is unusable.

    The topic is not enabled for dead letters, lacks the required name prefix, or does not exist.
    """
    for note, name, is_enabled in (
        ("not enabled", PREFIX + run.new_name(), "false"),
        ("no prefix", run.new_name(), "true"),
    ):
        queue = create(run, name, errors_deadletterqueue_group_enable=is_enabled)
        shared = Shared(run, errors_deadletterqueue_topic_name=queue.name)
        shared.produce(3)
        a = shared.member()
        a.fetch(f"{note}: opens")
        a.acknowledge(f"{note}: rejects", (0, 2, [REJECT]))
        archived(shared, 3)
        a.fetch(f"{note}: nothing")
        dead_letters(run, note, queue, 0)
    shared = Shared(run, errors_deadletterqueue_topic_name=PREFIX + "missing")
    shared.produce(3)
    a = shared.member()
    a.fetch("missing: opens")
    a.acknowledge("missing: rejects", (0, 2, [REJECT]))
    archived(shared, 3)
    a.fetch("missing: nothing")
