"""A commit that is one too low, and what merely looks like that."""

import asyncio

import pytest
from aiokafka import AIOKafkaConsumer
from aiokafka import TopicPartition as AioPartition
from kafka import KafkaConsumer, OffsetAndMetadata, TopicPartition

from compat.harness.waiting import wait_until
from klamm.observations import commits
from tests.observations.clients import commit, consumer, fill, kinds, observed, take

LOW = ["commit-too-low"]


@pytest.mark.parametrize("transaction", [None, "committed"])
@pytest.mark.parametrize("plus", [0, 1])
def test_a_commit_after_each_record(cluster, plus, transaction):
    fill(cluster, "one", 4, transaction=transaction)
    with consumer(cluster, "one") as client:
        for record in take(client, 4):
            assert observed(cluster) == []  # more records are in the fetched batch
            commit(client, record, plus)
        text = (
            "Group billing (client app) has received the last record of one-0, at offset 3, and has committed 3 "
            "instead of 4, so it gets that record again after each restart. Commit the offset of the processed record "
            "plus 1."
        )
        assert observed(cluster) == ([] if plus else [("commit-too-low", text)])
    cluster.seek("billing", "one", to="latest")
    assert observed(cluster) == []


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_one_commit_in_each_partition_counts_after_the_member_has_left(cluster, protocol):
    fill(cluster, "three", 2, 3)
    with consumer(cluster, "three", group_protocol=protocol) as client:
        for record in take(client, 6):
            if record.offset() == 1:
                commit(client, record, 0)
        assert kinds(cluster) == []  # an automatic commit may follow, or the consumer was killed
    ((_, text),) = observed(cluster)
    assert "three-0, at offset 1, and has committed 1 instead of 2, and likewise in 2 more partitions" in text


def test_a_member_that_stays_idle(cluster, monkeypatch):
    monkeypatch.setattr(commits, "_IDLE_S", 0.05)
    fill(cluster, "three", 2, 3)

    async def main():
        options = {
            "group_id": "g",
            "enable_auto_commit": False,
            "auto_offset_reset": "earliest",
            "fetch_max_wait_ms": 10,
        }
        async with AIOKafkaConsumer("three", bootstrap_servers=cluster.bootstrap_servers, **options) as client:
            records = [await client.getone() for _ in range(6)]
            await client.commit({AioPartition("three", each.partition): each.offset for each in records})
            await asyncio.to_thread(wait_until, lambda: kinds(cluster) == LOW, "the commits are reported")

    asyncio.run(main())


@pytest.mark.parametrize("plus", [0, 1])
def test_a_commit_after_each_batch(cluster, plus):
    options = {"group_id": "g", "enable_auto_commit": False, "auto_offset_reset": "earliest", "fetch_max_wait_ms": 10}
    client = KafkaConsumer("one", bootstrap_servers=cluster.bootstrap_servers, **options)
    for _ in range(3):
        fill(cluster, "one", 2)
        last = [next(client) for _ in range(2)][-1]
        client.commit({TopicPartition("one", 0): OffsetAndMetadata(last.offset + plus, "", -1)})
    client.close()
    assert kinds(cluster) == ([] if plus else LOW)


@pytest.mark.parametrize(("first", "plus", "expected"), [([2], 0, LOW), ([2], 1, []), ([0, 1, 2], 0, [])])
def test_a_later_member_gets_the_last_record_again(cluster, first, plus, expected):
    """The commits 1, 2, 3 show that the application adds 1. The later member then only commits its position."""
    fill(cluster, "one", 4)
    with consumer(cluster, "one") as client:
        records = take(client, 4)
        for offset in [*first, 2]:  # the last commit is repeated
            commit(client, records[offset], 1)
    assert kinds(cluster) == []  # it may have failed at the last record
    with consumer(cluster, "one") as client:
        (record,) = take(client, 1)
        assert kinds(cluster) == []
        commit(client, record, plus)
    assert kinds(cluster) == expected


def test_a_consumer_that_takes_one_record_and_commits_all_positions(cluster):
    fill(cluster, "three", 1, 2)
    fill(cluster, "three", 1)
    with consumer(cluster, "three") as client:
        for record in take(client, 3):
            if record.offset() == 0:
                commit(client, record, int(record.partition() == 0))
    assert kinds(cluster) == []


def test_another_consumer_with_the_same_client_id_starts_midway(cluster):
    fill(cluster, "one", 6)
    cluster.seek("audit", "one", to=3)
    with consumer(cluster, "one") as client:
        records = take(client, 6)
        with consumer(cluster, "one", group_id="audit") as other:
            take(other, 3)
        for record in records[:5]:
            commit(client, record, 1)
        assert kinds(cluster) == []  # the commits 3, 4, 5 are not those of a consumer that has started at 3


@pytest.mark.parametrize("processed", [(3, 2, 2), (2, 2, 1), (2, 2, 2)])
def test_a_consumer_that_stops_midway(cluster, processed):
    fill(cluster, "three", 3, 3)
    with consumer(cluster, "three") as client:
        for record in take(client, 9):
            if record.offset() < processed[record.partition()]:
                commit(client, record, 1)
    assert kinds(cluster) == []


def test_a_member_that_has_caught_up_before(cluster):
    with consumer(cluster, "three") as client:
        for count in (2, 2):
            fill(cluster, "three", count, 3)
            for record in take(client, 3 * count):
                if record.offset() in (1, 2):
                    commit(client, record, 1)
    assert kinds(cluster) == []


@pytest.mark.parametrize("tail", ["marker", "aborted"])
def test_markers_gaps_and_aborted_records_at_the_end(cluster, tail):
    fill(cluster, "three", 2, 3, transaction="committed" if tail == "marker" else None, gap=2)
    if tail == "aborted":
        fill(cluster, "three", 1, 3, transaction="aborted")
    with consumer(cluster, "three") as client:
        for record in take(client, 6):
            commit(client, record, 1)
    assert kinds(cluster) == []


def test_automatic_commits_of_records_that_were_only_prefetched(cluster):
    fill(cluster, "three", 1, 3)

    async def main():
        options = {"group_id": "g", "auto_offset_reset": "earliest"}
        async with AIOKafkaConsumer("three", bootstrap_servers=cluster.bootstrap_servers, **options):
            await asyncio.to_thread(
                wait_until, lambda: any(each["response"] for each in cluster.requests("Fetch")), "it has fetched"
            )

    asyncio.run(main())
    assert [each["offset"] for each in cluster.offsets("g")["partitions"]] == [0, 0, 0]
    assert kinds(cluster) == []
