"""The operations of the client with the blocking driver, against brokers in this process."""

from __future__ import annotations

import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import count

import pytest

from compat.features.commands.other_clients import write_transaction
from compat.harness.waiting import wait_until
from klamm.client import configs, groups, topics
from klamm.client.blocking import Client
from klamm.client.consumer import Consumer
from klamm.client.offsets import EARLIEST, LATEST, Position, find_positions, list_offsets
from klamm.client.operation import Offload
from klamm.client.producing import Appended, NewRecord, Producer
from klamm.client.reading import Reader, StepSize, fetch_marked, open_batch
from klamm.client.routing import partitions_of
from klamm.client.wire_client import WireClient
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.fetch import FetchResponse
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.records import COUNT_AT, Record, batches, build_batch, set_producer_id
from klamm.testing import Cluster

NOW_MS = int(time.time() * 1000)


@pytest.fixture(scope="module")
def client() -> Iterator[Client]:
    with Cluster() as cluster, Client([cluster.bootstrap_servers], time) as connected:
        yield connected


def fill(client, name, values, partitions=1, **config):
    client.run(topics.create_topic(name, partitions=partitions, config=config.items()))
    records = [NewRecord(0, None, value, (), NOW_MS + 10 * number) for number, value in enumerate(values)]
    return client.run(Producer(name, 0).produce(records, 0))


def read_all(client, name, is_committed=False):
    partitions = client.run(partitions_of([name]))
    ends = client.run(find_positions(dict.fromkeys(partitions, Position("latest")), is_committed=is_committed))
    reader, values = Reader(dict.fromkeys(partitions, 0), ends, is_committed=is_committed), []
    while not reader.is_done:
        values += [one.record.value for one in client.run(reader.read(50))]
    assert reader.positions == ends
    return values


def refusal(client, operation):
    with pytest.raises(KafkaError) as raised:
        client.run(operation)
    return str(raised.value)


def test_a_batch_that_is_too_large_is_split_in_order(client):
    values = [bytes([number]) * 300 for number in range(9)]
    values[4] = b"x" * 2000
    results = fill(client, "small", values, **{"max.message.bytes": "1000"})
    assert results[4].code == errors.MESSAGE_TOO_LARGE
    assert [result.offset for result in results if isinstance(result, Appended)] == list(range(8))
    assert read_all(client, "small") == values[:4] + values[5:]


def test_partitions_of_records(client):
    fill(client, "spread", [], 7)
    producer = Producer("spread", 13)
    records = [NewRecord(None, b"abc", b""), NewRecord(3, b"abc", b""), *[NewRecord(None, None, b"")] * 2]
    assert [one.partition for one in client.run(producer.produce(records, 5))] == [479470107 % 7, 3, 6, 6]
    moved_on, missing = client.run(producer.produce([records[2], NewRecord(7, None, None)], 5))
    assert (moved_on, missing.message) == (Appended(0, 0, 5), "topic spread has no partition 7")
    assert refusal(client, Producer("nowhere", 0).produce(records, 5)).endswith("topic nowhere does not exist")


def test_a_lost_response_does_not_duplicate_the_records_of_an_idempotent_producer(client):
    fill(client, "once", [])
    lost = []

    def losing(operation):
        """Wrap an operation so that every other Produce response is lost."""
        result = None
        while True:
            try:
                wish = operation.send(result)
            except StopIteration as done:
                return done.value
            result = yield wish
            if isinstance(wish, list) and isinstance(wish[0].request, ProduceRequest):
                lost.append(not len(lost) % 2)
                result = [KafkaError(errors.NETWORK_EXCEPTION)] if lost[-1] else result

    producer = Producer("once", 0)
    client.run(producer.make_idempotent())
    for offset, value in enumerate([b"a", b"b"]):
        assert client.run(losing(producer.produce([NewRecord(0, None, value)], NOW_MS))) == [
            Appended(0, offset, NOW_MS)
        ]
    (result,) = client.run(losing(Producer("once", 0).produce([NewRecord(0, None, b"c")], NOW_MS)))
    assert result.code == errors.NETWORK_EXCEPTION
    assert read_all(client, "once") == [b"a", b"b", b"c"]


def test_a_producer_that_the_broker_has_forgotten_gets_a_new_id(client, monkeypatch):
    fill(client, "forgetful", [])
    producer = Producer("forgetful", 0)
    client.run(producer.make_idempotent())
    client.run(producer.produce([NewRecord(0, None, b"a")], NOW_MS))
    with monkeypatch.context() as patched:  # a gap in the sequence numbers gets the same error
        patched.setattr("klamm.client.producing.add_sequence", lambda *_: 99)
        client.run(producer.produce([NewRecord(0, None, b"b")], NOW_MS))
    assert client.run(producer.produce([NewRecord(0, None, b"c")], NOW_MS)) == [Appended(0, 2, NOW_MS)]


def test_transactions_are_skipped_or_marked(client):
    fill(client, "tx", [b"plain"])
    write_transaction(client.server, "a", "tx", [b"aborted", b"too"], False)
    write_transaction(client.server, "a", "tx", [b"committed"], True)
    wait_until(lambda: read_all(client, "tx", True) == [b"plain", b"committed"])
    write_transaction(client.server, "b", "tx", [b"open"], None)
    assert read_all(client, "tx", True) == [b"plain", b"committed"]
    assert read_all(client, "tx") == [b"plain", b"aborted", b"too", b"committed", b"open"]

    def states(offset):
        fetched = client.run(fetch_marked(("tx", 0), offset, 1 << 20))
        return [(batch.base_offset, state) for batch, state in fetched.batches() if not batch.is_control]

    assert states(0) == [(0, None), (1, "aborted"), (4, None)]
    assert (states(6), states(7), states(99)) == ([(6, "pending")], [], [])


def test_a_reader_stops_within_a_batch_and_notices_deletions(client):
    fill(client, "steps", [b"%d" % number for number in range(300)])
    reader = Reader({("steps", 0): 2})
    assert [one.record.value for one in client.run(reader.read(0, 2))] == [b"2", b"3"]
    assert reader.positions == {("steps", 0): 4}
    assert 0 < len(client.run(reader.read(0))) <= 51
    assert client.run(topics.delete_records({("steps", 0): 299})) == {("steps", 0): 299}
    reader = Reader({("steps", 0): 0})
    assert [one.record.offset for _ in range(2) for one in client.run(reader.read(0))] == [299]
    client.run(topics.delete_topics(["steps"]))
    fill(client, "steps", [b"new"])
    assert refusal(client, reader.read(0)).endswith("topic steps was deleted")


@pytest.mark.parametrize("step", [StepSize(1, 1000), StepSize(5, 1000), StepSize(7, 40), StepSize(250, 1 << 20)])
@pytest.mark.parametrize("limit", [None, 3])
def test_steps_of_any_size_return_each_record_of_a_range_once(client, step, limit):
    topic = f"step-{step.records}-{limit}"
    fill(client, topic, [b"x"] * 10)
    for size in (1, 14, 5):
        client.run(Producer(topic, 0).produce([NewRecord(0, None, b"x")] * size, NOW_MS))
    reader, offsets = Reader({(topic, 0): 8}, {(topic, 0): 27}, step=step), []
    while not reader.is_done:
        read = [each.record.offset for each in client.run(reader.read(0, limit))]
        assert 0 < len(read) <= min(step.records, limit or step.records)
        assert reader.positions == {(topic, 0): read[-1] + 1}
        offsets += read
    assert offsets == list(range(8, 27))


def with_changed_batch(operation, change):
    """Run an operation, and let `change` edit the bytes of each batch that it fetches."""
    result = None
    while True:
        try:
            result = yield operation.send(result)
        except StopIteration as done:
            return done.value
        if isinstance(result, list) and isinstance(result[0], FetchResponse):
            (row,) = result[0].responses[0].partitions
            row.records = bytearray(row.records)
            change(row.records)
            set_producer_id(row.records, -1)  # this also updates the CRC


def test_a_reader_returns_the_records_before_a_damaged_one(client):
    def claim_four_records(data):
        data[COUNT_AT : COUNT_AT + 4] = (4).to_bytes(4)

    fill(client, "damaged", [b"a", b"b", b"c"])
    reader = Reader({("damaged", 0): 0})
    consumed = client.run(with_changed_batch(reader.read(0), claim_four_records))
    assert [each.record.value for each in consumed] == [b"a", b"b", b"c"]
    assert "truncated record" in refusal(client, reader.read(0))


def test_a_reader_skips_offsets_that_do_not_ascend(client):
    def swap_last_two_offsets(data):
        second_at, third_at = len(data) - 13, len(data) - 5
        data[second_at], data[third_at] = data[third_at], data[second_at]

    fill(client, "unordered", [b"a", b"b", b"c"])
    consumed = client.run(with_changed_batch(Reader({("unordered", 0): 0}).read(0), swap_last_two_offsets))
    assert [each.record.offset for each in consumed] == [0, 2]


def test_large_batches_are_opened_outside_the_steps():
    (batch,) = batches(build_batch([Record(0, 0, None, bytes(2 << 20))], compression=1))
    assert isinstance(next(open_batch(batch)), Offload)


@pytest.mark.parametrize(
    ("position", "expected"),
    [
        (("earliest",), 2), (("latest",), 10), (("offset", 4), 4), (("offset", 0), 2), (("offset", 99), 10),
        (("time", NOW_MS + 55), 6), (("time", -1), 2), (("time", 2 * NOW_MS), 10),
        (("shift", -2), 3), (("shift", 99), 10),
    ],
)  # fmt: skip
def test_offsets_of_a_group_are_reset(client, position, expected):
    if "reset" not in [topic.name for topic in client.run(topics.list_topics())]:
        fill(client, "reset", [b""] * 10)
        client.run(topics.delete_records({("reset", 0): 2}))
    client.run(groups.commit_offsets("movers", {("reset", 0): 5}))
    for is_preview, stored in ((True, 5), (False, expected)):
        moved = client.run(groups.reset_offsets("movers", {("reset", 0): Position(*position)}, is_preview=is_preview))
        assert moved == {("reset", 0): (5, expected)}
        assert client.run(groups.committed_offsets("movers")) == {("reset", 0): groups.Committed(stored)}


def test_lag_and_the_end_of_a_group(client):
    fill(client, "lagging", [b""] * 10, 2)
    client.run(groups.commit_offsets("slow", {("lagging", 0): 1, ("lagging", 1): 0}))
    client.run(topics.delete_records({("lagging", 0): 4}))
    assert ("slow", "classic", "Empty", "") in client.run(groups.list_groups())
    group = client.run(groups.describe_group("slow"))
    assert [(row.lag, row.unread) for row in client.run(groups.group_lag(group))] == [(9, 6), (0, 0)]
    client.run(groups.forget_topic(group, "lagging"))
    assert client.run(groups.group_lag(group)) == []
    client.run(groups.commit_offsets("slow", {("lagging", 0): 1}))
    client.run(groups.delete_group("slow"))
    assert refusal(client, groups.describe_group("slow")) == "GROUP_ID_NOT_FOUND: Group slow not found."


def test_a_compacted_topic_is_emptied_and_keeps_its_policy(client):
    fill(client, "table", [], **{"cleanup.policy": "compact"})
    client.run(Producer("table", 0).produce([NewRecord(0, b"k", b"v")], NOW_MS))
    assert client.run(topics.log_sizes(1))["table", 0] == 70
    client.run(topics.empty_topic("table"))
    assert client.run(list_offsets([("table", 0)], EARLIEST))["table", 0].offset == 1
    client.run(configs.alter_configs(configs.TOPIC, "table", [("retention.ms", "5")]))
    described = client.run(topics.list_topics(["table"]))
    client.run(topics.add_config(described))
    assert described[0].config == {"cleanup.policy": "compact", "retention.ms": "5"}


def test_members_share_partitions_and_commit_only_what_is_processed(client):
    client.run(topics.create_topic("shared", partitions=4))
    now_ms = count(0, 10_000)  # every poll is due for a heartbeat

    def poll(connection, consumer):
        return [one.record.value for one in connection.run(consumer.poll(next(now_ms), 5))]

    def sizes():
        return sorted(len(member.partitions) for member in client.run(groups.describe_group("team")).members)

    first, second = (Consumer(["shared"], Position("earliest"), group_id="team") for _ in range(2))
    poll(client, first)
    with Client([client.server], time) as other, ThreadPoolExecutor(1) as pool:
        joining = pool.submit(poll, other, second)
        wait_until(lambda: poll(client, first) or joining.done())
        assert (joining.result(), sizes()) == ([], [2, 2])
        client.run(Producer("shared", 0).produce([NewRecord(n, None, b"%d" % n) for n in range(4)], NOW_MS))
        processed = wait_until(lambda: poll(client, first))
        first.mark_processed()
        dropped = wait_until(lambda: poll(other, second))
        other.run(second.close())
    assert sorted(processed + dropped) == [b"0", b"1", b"2", b"3"]
    assert wait_until(lambda: poll(client, first)) == dropped
    assert sizes() == [4]
    client.run(first.close())


def test_a_consumer_reads_new_partitions_from_their_start(client):
    fill(client, "growing", [b"old"])
    consumer = Consumer(["growing"], Position("latest"))
    assert client.run(consumer.poll(0, 1)) == []
    client.run(topics.add_partitions("growing", 2))
    client.run(Producer("growing", 0).produce([NewRecord(1, None, b"new")], NOW_MS))
    assert [one.record.value for one in client.run(consumer.poll(10_000, 1))] == [b"new"]


def test_old_brokers_get_versions_that_they_know(client, monkeypatch):
    newest_of_2_1 = {0: 7, 1: 10, 2: 4, 3: 7, 8: 6, 9: 5, 10: 2, 11: 3, 12: 2, 13: 2, 14: 2, 15: 2, 16: 2, 19: 3, 22: 1}
    monkeypatch.setattr(WireClient, "versions", lambda _: {key: (0, high) for key, high in newest_of_2_1.items()})
    fill(client, "old", [b"a", b"b"])
    consumer = Consumer(["old"], Position("earliest"), group_id="elders")
    assert [one.record.value for one in client.run(consumer.poll(0, 5, 1))] == [b"a"]
    consumer.mark_processed()
    client.run(consumer.close())
    assert ("elders", "classic", "", "consumer") in client.run(groups.list_groups())
    assert [row.lag for row in client.run(groups.group_lag(client.run(groups.describe_group("elders"))))] == [1]
    assert "does not support the API" in refusal(client, groups.delete_offsets("elders", [("old", 0)]))


def test_leaders_and_coordinators_move():
    with Cluster(brokers=3) as cluster, Client(cluster.bootstrap_servers.split(","), time) as client:
        cluster.create_topic("moving", 3)
        cluster.create_topic("single", 3, replication_factor=1)
        producer, values = Producer("moving", 0), []
        partitions = client.run(partitions_of(["moving"]))
        reader = Reader(dict.fromkeys(partitions, 0))
        for round_ in range(2):
            records = [NewRecord(index, None, b"%d" % round_) for index in range(3)]
            assert [one.offset for one in client.run(producer.produce(records, NOW_MS))] == [round_] * 3
            while len(values) < 3 * (round_ + 1):
                values += [one.record.value for one in client.run(reader.read(20))]
            for group_id in "abcdef":
                client.run(groups.commit_offsets(group_id, reader.positions))
            if not round_:
                cluster.nodes[1].stop()  # the bootstrap server, and the leader of a partition
        assert values == [b"0"] * 3 + [b"1"] * 3
        assert {client.run(groups.committed_offsets(group_id))["moving", 1].offset for group_id in "abcdef"} == {2}
        single = client.run(partitions_of(["single"]))
        assert len(client.run(list_offsets(single, LATEST, is_partial=True))) == 2
        client.retry_s = 0.05
        assert refusal(client, list_offsets(single, LATEST)).endswith("has no leader")


def test_the_client_needs_no_event_loop():
    modules = ", ".join(f"klamm.client.{name}" for name in ("blocking", "topics", "groups", "producing", "reading"))
    code = f"import sys, {modules}; sys.exit('asyncio' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", code], check=False).returncode == 0
