"""Cases for TxnOffsetCommit and transactional Produce, and for when their offsets and records become visible."""

from __future__ import annotations

from typing import Any

from compat.kit.differential.cases import case
from compat.kit.differential.cases.groups import coordinator, joined, sync_values
from compat.kit.differential.cases.markers import look
from compat.kit.differential.cases.produce import patched
from compat.kit.differential.cases.transactions import Producer, add, begin, end, rest
from compat.kit.differential.run import Run, Topic, batch, records_for
from klamm.kproto.messages.add_offsets_to_txn import AddOffsetsToTxnRequest
from klamm.kproto.messages.delete_groups import DeleteGroupsRequest
from klamm.kproto.messages.offset_commit import OffsetCommitRequest
from klamm.kproto.messages.offset_delete import OffsetDeleteRequest
from klamm.kproto.messages.offset_fetch import OffsetFetchRequest
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.messages.sync_group import SyncGroupRequest
from klamm.kproto.messages.txn_offset_commit import TxnOffsetCommitRequest

ADDS = 5
"""The first TxnOffsetCommit version that adds the group to the transaction itself, without AddOffsetsToTxn."""
UNKNOWN = Topic("no.such.topic", b"\x11" * 16)


def offsets(run: Run, version: int, note: str, producer: Producer, group: str, *topics: tuple[Topic, list[int]],
            offset: int = 5, metadata: str | None = "m", **more: Any) -> None:  # fmt: skip
    row = {"committed_offset": offset, "committed_metadata": metadata}
    rows = [
        {"name": t.name, "topic_id": t.topic_id, "partitions": [{"partition_index": i, **row} for i in indexes]}
        for t, indexes in topics
    ]
    values = {**producer.fields, "group_id": group, "topics": rows, **more}
    run.ask(TxnOffsetCommitRequest, version, note, **values)


def join_transaction(run: Run, producer: Producer, group: str) -> None:
    """Add the group to the transaction with AddOffsetsToTxn, as clients did before KIP-890."""
    run.ask(AddOffsetsToTxnRequest, 3, "", group_id=group, **producer.fields)


def fetch(run: Run, note: str, group: str, topic: Topic, partitions: int = 2) -> None:
    """Fetch the group's offsets, with and without `require_stable`."""
    rows = [{"name": topic.name, "partition_indexes": list(range(partitions))}]
    for stable in (False, True):
        for topics in (rows, None):
            run.ask(OffsetFetchRequest, 9, f"{note}, stable {stable}", require_stable=stable,
                    groups=[{"group_id": group, "topics": topics}])  # fmt: skip


@case
def committed_or_aborted(run: Run) -> None:
    topic = run.topic(2)
    run.produce(topic, batch(*[b"a"] * 10))  # consumers commit only offsets that exist
    for version in run.versions(TxnOffsetCommitRequest):
        group = coordinator(run, run.new_name("group"))
        for commit in (False, True, False):
            note = f"commit {commit}"
            producer = begin(run)
            if version < ADDS:
                offsets(run, version, f"{note}, before the group is added", producer, group, (topic, [0]))
                join_transaction(run, producer, group)
            offsets(run, version, note, producer, group, (topic, [0]))
            offsets(run, version, f"{note}, again", producer, group, (topic, [0]), offset=6)
            fetch(run, f"{note}, open", group, topic)
            end(run, note, producer, commit, 4 if version < ADDS else 5)
            rest(run, producer.name)
            fetch(run, f"{note}, ended", group, topic)


@case
def wrong_commits(run: Run) -> None:
    topic = run.topic()
    for version in run.versions(TxnOffsetCommitRequest):
        group, producer = coordinator(run, run.new_name("group")), begin(run)
        if version < ADDS:
            join_transaction(run, producer, group)
        offsets(run, version, "no group", producer, "", (topic, [0]))
        offsets(run, version, "unknown topic", producer, group, (UNKNOWN, [0]))
        offsets(run, version, "unknown partition", producer, group, (topic, [9]))
        offsets(run, version, "known and unknown", producer, group, (UNKNOWN, [0]), (topic, [0, 9]))
        offsets(run, version, "nothing", producer, group)
        offsets(run, version, "no partitions", producer, group, (topic, []))
        offsets(run, version, "metadata too long", producer, group, (topic, [0]), metadata="x" * 4097)
        offsets(run, version, "no metadata", producer, group, (topic, [0]), metadata=None)
        offsets(run, version, "a higher epoch", producer.at(7), group, (topic, [0]))
        offsets(run, version, "a lower epoch", producer.at(-1), group, (topic, [0]))
        stranger = producer._replace(name=run.new_name("stranger"))
        offsets(run, version, "another id", stranger, run.new_name("group"), (topic, [0]))
        if version >= 3:
            unknown = run.new_name("group")
            offsets(run, version, "generation, unknown group", producer, unknown, (topic, [0]),
                    generation_id_or_member_epoch=1, member_id="m")  # fmt: skip
            offsets(run, version, "generation, empty group", producer, group, (topic, [0]),
                    generation_id_or_member_epoch=1, member_id="m")  # fmt: skip


@case
def members(run: Run) -> None:
    """Send TxnOffsetCommit as a current member, with a wrong generation, as an unknown member, and without a member.

    Kafka accepts only the first and the last.
    """
    topic = run.topic()
    for version in run.versions(TxnOffsetCommitRequest, low=3):
        group, producer = coordinator(run, run.new_name("group")), begin(run)
        if version < ADDS:
            join_transaction(run, producer, group)
        member = joined(run.client, 5, group)
        member_id, generation = member.member_id, member.generation_id
        for note in ("rebalancing", "stable"):
            for who, epoch in ((member_id, generation), (member_id, generation + 1), ("m", generation), ("", -1)):
                offsets(run, version, f"{note}: {who == member_id}, {epoch}", producer, group, (topic, [0]),
                        member_id=who, generation_id_or_member_epoch=epoch)  # fmt: skip
            run.quiet(SyncGroupRequest, 5, **sync_values(group, member))


@case
def beside_others(run: Run) -> None:
    """Check how offsets in open transactions interact with OffsetCommit, OffsetDelete and DeleteGroups."""
    topic = run.topic(2)
    group, one, two = coordinator(run, run.new_name("group")), begin(run), begin(run)
    row = {"partition_index": 0, "committed_offset": 9, "committed_metadata": "plain"}
    plain = {"group_id": group, "topics": [{"name": topic.name, "partitions": [row]}]}
    offsets(run, ADDS, "one", one, group, (topic, [0]), offset=1)
    run.ask(OffsetCommitRequest, 9, "later, without a transaction", **plain)
    offsets(run, ADDS, "two", two, group, (topic, [0, 1]), offset=2)
    fetch(run, "both open", group, topic)
    end(run, "one", one, True)
    rest(run, one.name)
    fetch(run, "one has committed what is older", group, topic)
    rows = [{"name": topic.name, "partitions": [{"partition_index": 1}]}]
    run.ask(OffsetDeleteRequest, 0, "a pending one", group_id=group, topics=rows)
    fetch(run, "deleted", group, topic)
    end(run, "two", two, True)
    rest(run, two.name)
    fetch(run, "two has committed", group, topic)
    three = begin(run)
    offsets(run, ADDS, "three", three, group, (topic, [1]), offset=3)
    run.ask(DeleteGroupsRequest, 2, "with a pending offset", groups_names=[group])
    fetch(run, "the group is deleted", group, topic)
    end(run, "three", three, True)
    rest(run, three.name)
    fetch(run, "three has committed", group, topic)


@case
def produced(run: Run) -> None:
    """Check that the leader verifies a transaction's first batch with the coordinator.

    Before Produce v12, the partition must already be in the transaction. From v12 on, the leader adds it.
    """
    topic = run.topic()
    for version in run.versions(ProduceRequest):
        producer, sequence = begin(run), 0

        def send(note: str, producer: Producer, sequence: int, version: int = version) -> None:
            options = {"producer_epoch": 0, "base_sequence": sequence, "transactional": True}
            data = patched(batch(b"a", b"b", producer_id=producer.id, **options), 51, ">h", producer.epoch)
            run.ask(ProduceRequest, version, note, **records_for(topic, data, transactional_id=producer.name))

        send("at once", producer, 0)
        if version < 12:
            add(run, "", producer, {topic.name: [0]})
            send("added", producer, 0)
        send("goes on", producer, 2)
        send("a lower epoch", producer.at(-1), 4)
        if not run.plan.prefix:  # Kafka 3.9 accepts this batch, and can then never end the transaction
            send("a higher epoch", producer.at(producer.epoch + 1), 0)
        ended = end(run, "", producer, bool(version % 2), 5 if version >= 12 else 4)
        rest(run, producer.name)
        if version >= 12 and ended is not None:
            producer = producer.at(ended.producer_epoch)
        sequence = 4 if version < 12 else 0
        send("the next one", producer, sequence)
        end(run, "", producer, True, 5 if version >= 12 else 4)
        rest(run, producer.name)
    look(run, topic, "at the end")


@case
def two_producers_in_a_request(run: Run) -> None:
    """Send one Produce request with two transactional batches that differ in their producer id or epoch.

    Kafka rejects both batches with INVALID_PRODUCER_ID_MAPPING, because a request must belong to one transaction.
    """
    topic = run.topic(2)
    one, two = begin(run), begin(run)
    for version in run.versions(ProduceRequest):
        for note, other in (("another id", two), ("another epoch", one.at(1))):
            rows = [
                {
                    "index": index,
                    "records": batch(
                        b"a", producer_id=p.id, producer_epoch=p.epoch, base_sequence=0, transactional=True
                    ),
                }
                for index, p in enumerate((one, other))
            ]
            topics = [{"name": topic.name, "topic_id": topic.topic_id, "partition_data": rows}]
            run.ask(ProduceRequest, version, note, acks=-1, timeout_ms=30000, topic_data=topics,
                    transactional_id=one.name)  # fmt: skip
