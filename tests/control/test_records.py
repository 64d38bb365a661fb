"""`records` with a count, a filter, a predicate and plain JSON."""

import asyncio
from concurrent.futures import ThreadPoolExecutor

import pytest

from klamm.findings import Kind
from klamm.testing import Cluster, ControlError, ControlTimeoutError
from tests.finding_kinds import finds

ROWS = [
    {"key": "1", "value": {"status": "paid", "items": [{"n": 1, "sku": "a"}], "rush": True}, "headers": {"via": "web"}},
    {"key": {"id": 2}, "value": {"status": "open", "rush": 1}},
    {"key": "c", "value": b"\xff"},
    {"key": "c", "value": None},
    {"value": "tea"},
]


@pytest.fixture(scope="module")
def cluster():
    with Cluster(topics={"t": {"records": ROWS}}) as cluster:
        yield cluster


def test_plain_json_needs_no_registry(cluster):
    records = cluster.records("t", decode="json")
    assert [(each.key, each.value) for each in records] == [
        (b"1", ROWS[0]["value"]), ({"id": 2}, ROWS[1]["value"]), (b"c", b"\xff"), (b"c", None), (None, b"tea"),
    ]  # fmt: skip
    assert [(each.error or "")[:21] for each in records] == [
        "",
        "",
        "the value is not JSON",
        "",
        "the value is not JSON",
    ]
    with pytest.raises(ControlError, match='for plain JSON, use decode="json"'):
        cluster.records("t", decode=True)


def test_decode_true_leaves_plain_json_alone():
    seed = {"schemas": [{"subject": "t-value", "schema": '"long"'}], "topics": {"t": {"records": ["[1]"]}}}
    with Cluster(registry=True, seed=seed) as cluster:
        cluster.produce("t", 7, value_schema="latest")
        assert [each.value for each in cluster.records("t", decode=True)] == [b"[1]", 7]
        assert [each.value for each in cluster.records("t", decode="json")] == [[1], 7]
        assert [each.value for each in cluster.records("t", where={"value": 7})] == [b"\0\0\0\0\1\x0e"]


@pytest.mark.parametrize(
    ("where", "offsets"),
    [
        ({"key": "1"}, [0]),
        ({"key": {"id": 2}}, [1]),
        ({"value": {"status": "paid"}}, [0]),
        ({"value": {"items": [{"sku": "a"}]}}, [0]),
        ({"value": {"rush": True}}, [0]),
        ({"value": {"rush": 1}}, [1]),
        ({"value": b"\xff"}, [2]),
        ({"key": "c", "value": None}, [3]),
        ({"value": "tea"}, [4]),
        ({"headers": {"via": "web"}}, [0]),
        ({"offset": 2}, [2]),
        ({"key": "1", "offset": 2}, []),
        (lambda record: record.key == b"c", [2, 3]),
    ],
)
def test_filters(cluster, where, offsets):
    assert [each.offset for each in cluster.records("t", where=where, count=0)] == offsets


@pytest.mark.parametrize("where", [{"key": "late"}, lambda record: record.key == b"late"], ids=["filter", "predicate"])
def test_a_wait_for_matching_records(where):
    with Cluster() as cluster, ThreadPoolExecutor(1) as pool:
        waiting = pool.submit(cluster.records, "new", where=where, count=2, timeout=30)
        cluster.produce("new", "a", key="late")
        cluster.produce("new", "b", key="other")
        with pytest.raises(ControlTimeoutError) as raised:
            cluster.records("new", where=where, count=2, timeout=0.05)
        assert str(raised.value) == (
            "records timed out after 0.05 s: topic new has 1 of 2 matching records, among 2 committed records; "
            "the last one has the key 'other' and the value 'b'"
        )
        assert not waiting.done()
        cluster.produce("new", "c", key="late")
        assert [each.value for each in waiting.result(30)] == [b"a", b"c"]


def test_a_count_that_an_open_transaction_blocks():
    with Cluster() as cluster:
        cluster.produce("t", "a", transaction="open")
        with pytest.raises(
            TimeoutError, match="0 of 1 committed records; an open transaction holds back records in t-0"
        ):
            cluster.records("t", count=1, timeout=0)


async def test_a_wait_with_a_predicate_can_be_cancelled(cluster):
    calls = []
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0.05):
            await cluster.aio.records("t", where=calls.append, timeout=3600)
    await asyncio.get_running_loop().shutdown_default_executor()  # this would wait for an hour
    assert len(calls) <= len(ROWS)


def test_wrong_filters(cluster):
    with pytest.raises(ControlError, match=r'no field .status.*use \{"value": \{"status": \.\.\.\}\}'):
        cluster.records("t", where={"status": "paid"})
    with pytest.raises(ControlError, match="decode must be true, false or json, not 'avro'"):
        cluster.records("t", decode="avro")
    for where, message in [({"value": "\ud800"}, "surrogates"), ({"headers": {1: "a"}}, "name must be a string")]:
        with pytest.raises(ControlError, match=f"where: .*{message}"):
            cluster.records("t", where=where)
    with pytest.raises(AttributeError):
        cluster.records("t", where=lambda record: record.status)


def test_a_predicate_sees_each_record_once_and_its_result_is_ordered():
    seen = []
    with Cluster(topics=["u:2"]) as cluster:

        def accepts(record):
            seen.append(record.value)
            if record.value == b"first":
                cluster.produce("u", values=["other", "second"], partition=0)
            return record.value != b"other"

        cluster.produce("u", "first", partition=1)
        assert [each.value for each in cluster.records("u", where=accepts, count=2)] == [b"second", b"first"]
    assert seen == [b"first", b"other", b"second"]


def test_a_predicate_forgets_the_records_of_a_deleted_topic():
    with Cluster() as cluster:

        def accepts(record):
            if record.value == b"old":
                cluster.delete_topic("u")
                cluster.produce("u", values=["a", "b"])
            return True

        cluster.produce("u", "old")
        assert [each.value for each in cluster.records("u", where=accepts, count=2)] == [b"a", b"b"]


def test_a_predicate_times_out_while_other_records_keep_arriving():
    with Cluster() as cluster:
        cluster.produce("u", "other")
        with pytest.raises(ControlTimeoutError, match=r"records timed out after 0\.2 s: topic u has 0 of 1 matching"):
            cluster.records("u", where=lambda _: not cluster.produce("u", "other"), timeout=0.2)


def test_a_predicate_gets_a_record_that_has_arrived_while_it_used_up_the_timeout():
    with Cluster() as cluster:

        def accepts(record):
            if record.value == b"first":
                cluster.produce("u", "wanted")
                cluster.wait(topic="other", max_records=0, during="0.3s")
            return record.value == b"wanted"

        cluster.produce("u", "first")
        assert [each.value for each in cluster.records("u", where=accepts, timeout=0.2)] == [b"wanted"]


def test_a_predicates_pages_warn_once():
    with Cluster() as cluster:
        cluster.produce("u", "a")
        with finds(Kind.TIME_UNIT) as caught:
            cluster.records("u", where=lambda record: record.offset > 1 or not cluster.produce("u", "b"), timeout=5000)
        assert len(caught) == 1
