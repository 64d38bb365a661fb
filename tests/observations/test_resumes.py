"""A consumer that resumes one too high, and what merely looks like that."""

import pytest
from confluent_kafka import OFFSET_END, TopicPartition
from kafka import KafkaConsumer
from kafka import TopicPartition as Partition

from compat.harness.waiting import wait_until
from tests.observations.clients import commit, consumer, fill, kinds, observed, take


def has_fetched(cluster, client, offset):
    client.poll(0.01)
    rows = [
        row for each in cluster.requests("Fetch") for topic in each["request"]["topics"] for row in topic["partitions"]
    ]
    return any(row["fetch_offset"] == offset for row in rows)


@pytest.mark.parametrize("shift", [0, 1, 2])
def test_a_restart_in_the_middle(cluster, shift):
    fill(cluster, "one", 6)
    with consumer(cluster, "one") as client:
        commit(client, take(client, 2)[-1], 1)
    with consumer(cluster, "one", lambda _: shift) as client:
        take(client, 1)
    text = (
        "Group billing had committed offset 2 of one-0, but client app began to fetch at 3, and skipped the record at "
        "2. A stored offset already names the next record, so resume there without adding 1."
    )
    assert observed(cluster) == [("resume-too-high", text)] * (shift == 1)


def test_a_restart_at_the_end(cluster):
    fill(cluster, "one", 2)
    cluster.seek("billing", "one", to="latest")
    with consumer(cluster, "one", lambda _: 1) as client:
        take(client, 2)
    ((_, text),) = observed(cluster)
    assert "began to fetch at 3, and got OFFSET_OUT_OF_RANGE" in text


@pytest.mark.parametrize(("shift", "count", "expected"), [(0, 3, 0), (1, 3, 1), (1, 1, 0)])
def test_offsets_that_the_application_stores_itself(cluster, shift, count, expected):
    for start in (0, 2 + shift):
        fill(cluster, "three", 2, count)
        client = KafkaConsumer(bootstrap_servers=cluster.bootstrap_servers, client_id="archiver", fetch_max_wait_ms=10)
        client.assign([Partition("three", index) for index in range(count)])
        for partition in client.assignment():
            client.seek(partition, start)
        for _ in range(count * (2 if start == 0 else 2 - shift)):
            next(client)
        client.close()
    start = "The next offset of client archiver in three-0 was 2, but it then began to fetch at 3, and skipped"
    assert [text[: len(start)] for _, text in observed(cluster)] == [start] * expected


@pytest.mark.parametrize("arguments", [{"transaction": "committed"}, {}])
def test_a_marker_or_gap_at_the_committed_offset(cluster, arguments):
    fill(cluster, "one", 2, **arguments)
    fill(cluster, "one", 2, gap=0 if arguments else 1)
    cluster.seek("billing", "one", to=2)
    with consumer(cluster, "one", lambda _: 1) as client:
        assert take(client, 1)[0].offset() == 3
    assert kinds(cluster) == []


def test_a_seek_to_the_end(cluster):
    fill(cluster, "one", 3)
    cluster.seek("billing", "one", to=2)
    with consumer(cluster, "one", lambda each: OFFSET_END - each.offset) as client:
        wait_until(lambda: has_fetched(cluster, client, 3), "it is at the end")
    assert kinds(cluster) == []


def test_seeks_by_the_test(cluster):
    fill(cluster, "three", 3, 3)
    cluster.seek("billing", "three", to=1)
    with consumer(cluster, "three", lambda each: int(each.partition == 0)) as client:  # it skips one bad record
        take(client, 5)
    assert kinds(cluster) == []
    cluster.seek("billing", "three", to=2)
    with consumer(cluster, "three") as client:
        take(client, 3)
    assert kinds(cluster) == []


def test_a_lag_monitor_beside_a_consumer_that_reconnects(cluster):
    fill(cluster, "one", 3)
    cluster.seek("billing", "one", to=1)
    with consumer(cluster, "one", reconnect_backoff_ms=1) as client:
        commit(client, take(client, 2)[0], 1)
        client.committed([TopicPartition("one", 0)], 30)
        with cluster.fault("lose_request", api="Fetch", times=1):
            wait_until(
                lambda: len({each["connection"] for each in cluster.requests("Fetch")}) > 1, "it has reconnected"
            )
    assert kinds(cluster) == []


def test_adding_one_makes_up_for_a_low_commit(cluster):
    fill(cluster, "one", 5)
    with consumer(cluster, "one") as client:
        for record in take(client, 3):
            commit(client, record, 0)
    with consumer(cluster, "one", lambda _: 1) as client:
        take(client, 2)
    assert kinds(cluster) == []


def test_a_tool_that_reads_the_last_record_of_each_partition(cluster):
    for _ in range(2):
        fill(cluster, "three", 2, 3)
        with consumer(cluster) as client:
            ends = [client.get_watermark_offsets(TopicPartition("three", index), 30)[1] for index in range(3)]
            client.assign([TopicPartition("three", index, end - 1) for index, end in enumerate(ends)])
            take(client, 3)
    assert kinds(cluster) == []
