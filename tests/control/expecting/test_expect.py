"""`expect` compares a topic's new records with a list, and stands until the test ends."""

import json
import pickle
import threading
from urllib.error import HTTPError
from urllib.request import urlopen

import pytest
from confluent_kafka.admin import AdminClient

from klamm.cli.main import main
from klamm.findings import Kind
from klamm.testing import Cluster, ControlError, ExpectationError, KlammWarning
from tests.control.members import member, produce, producer_of
from tests.finding_kinds import stops

ANN = {"key": "ann", "value": {"cents": 700}}


@pytest.fixture
def cluster():
    with Cluster(topics={"invoices": 2, "orders": 1, "prices": {"records": ["350"]}}, control=True) as cluster:
        yield cluster


def post(cluster, name, **arguments):
    try:
        with urlopen(f"{cluster.control_url}/control/{name}", json.dumps(arguments).encode()) as response:
            return json.load(response)
    except HTTPError as error:
        with error:
            return error.code, json.load(error)["error"]


def test_the_result_has_the_decoded_records_in_the_order_of_the_list(cluster):
    cluster.produce("invoices", records=[{"key": "bob", "value": {"cents": 350, "id": 1}}, ANN])
    records = cluster.expect("invoices", [{}, {"key": "bob"}])
    assert [(each.key, each.value) for each in records] == [(b"ann", {"cents": 700}), (b"bob", {"cents": 350, "id": 1})]


def test_it_waits_for_a_topic_and_its_records(cluster):
    writer = threading.Timer(0.05, produce, [cluster, "created-later", "tea", "milk"])
    writer.start()
    assert len(cluster.expect("created-later", [{"value": "milk"}, {"value": "tea"}], timeout=60)) == 2
    writer.join()


def test_another_record_fails_at_once_and_is_shown_with_its_headers(cluster):
    cluster.produce("invoices", {"cents": 70}, key="ann", partition=1, headers={"exception": "PriceMissing\x1b"})
    with pytest.raises(AssertionError) as raised:
        cluster.expect("invoices", [ANN], timeout="1h")
    assert str(pickle.loads(pickle.dumps(raised.value))).splitlines() == [
        "expect: topic invoices has a record that is not expected",
        "expected:",
        '  - {"key": "ann", "value": {"cents": 700}}',
        "received:",
        '  + {"key": "ann", "value": {"cents": 70}, "headers": {"exception": "PriceMissing\\u001b"}} at offset 0 of '
        "invoices-1",
    ]


@pytest.mark.parametrize(
    ("keys", "values", "cause"),
    [("ab", "11", "more often than expected"), ("aa", "21", "another order"), ("a", "1", "1 of 2 expected records")],
)
def test_a_list_is_exact(cluster, keys, values, cause):
    cluster.produce("invoices", records=[{"key": k, "value": v} for k, v in zip(keys, values, strict=True)])
    with pytest.raises(ExpectationError, match=cause):
        cluster.expect("invoices", [{"value": "1"}, {"value": "2"}], timeout=0.05)


def test_a_failure_with_many_records_shows_the_wrong_one(cluster):
    cluster.produce("invoices", values=[*map(str, range(300)), "299"])
    with pytest.raises(
        ExpectationError, match=r'(?s)10 of 301 are shown.*\+ {"key": null, "value": 299} at offset 300'
    ):
        cluster.expect("invoices", [{"value": str(number)} for number in range(300)])


def test_a_schema_decodes_the_records(tmp_path):
    schema = tmp_path / "invoice.avsc"
    schema.write_text('{"type": "record", "name": "Invoice", "fields": [{"name": "cents", "type": "long"}]}')
    with Cluster(registry=True, process=True) as cluster:
        cluster.produce("invoices", {"cents": 700}, key="ann", value_schema=schema)
        with pytest.raises(ExpectationError, match=r'"value": {"cents": 700}} at offset 0'):
            cluster.expect("invoices", [{"value": {"cent": 700}}])
        assert cluster.expect("invoices", [ANN])[0].value_schema["id"] == 1


@pytest.mark.parametrize(
    ("arguments", "cause"),
    [
        ({"records": ANN}, "a list with one mapping for each record"),
        ({"records": ["tea"]}, "item 1 of records must be a mapping"),
        ({"records": [{}, {"cents": 700}]}, "item 2 of records: a record has no field 'cents'"),
        ({"records": [], "topic": "a,b"}, "the name of one topic"),
        ({"records": [], "allow": ["unread"]}, "'unread' is not a kind of finding"),
        ({"records": [], "allow": True}, "allow must be a list"),
        ({}, "needs the argument records"),
    ],
)
def test_bad_arguments(cluster, arguments, cause):
    with pytest.raises(ControlError, match=cause) as raised:
        cluster.control("expect", **{"topic": "invoices", **arguments})
    assert raised.value.status == 400


def test_a_mistyped_topic(cluster):
    with stops(Kind.MISTYPED_TOPIC, "did you mean invoices"):
        cluster.expect("invocies", [], during="1ms")
    assert cluster.expect("invocies", [], during="1ms", allow=["mistyped-topic"]) == []


# -- which records count --


def test_declared_records_do_not_count_even_after_a_reset(cluster):
    for _ in range(2):
        cluster.produce("prices", "400")
        assert cluster.expect("prices", [{"value": "400"}])[0].offset == 1
        cluster.reset()


def test_the_records_of_a_snapshot_do_not_count(cluster):
    cluster.produce("invoices", "saved")
    saved = cluster.snapshot()
    cluster.reset()
    cluster.restore(saved)
    cluster.produce("invoices", "new")
    assert cluster.expect("invoices", [{"value": "new"}])[0].offset == 1


def test_the_records_of_an_earlier_run_do_not_count(tmp_path):
    for offset in range(2):
        with Cluster(data_dir=tmp_path) as cluster:
            cluster.produce("invoices", "tea")
            assert cluster.expect("invoices", [{}])[0].offset == offset


def test_the_records_of_an_earlier_test_do_not_count(cluster):
    for offset in range(2):
        scope = post(cluster, "begin_scope")["scope"]
        produce(cluster, "invoices", "tea")
        assert post(cluster, "expect", topic="invoices", records=[{}], scope=scope)[0]["offset"] == offset
        assert post(cluster, "end_scope", scope=scope)["findings"] == []


def test_a_topic_that_is_created_again_counts_from_its_beginning(cluster):
    produce(cluster, "invoices", "old")
    scope = post(cluster, "begin_scope")["scope"]
    cluster.delete_topic("invoices")
    produce(cluster, "invoices", "new")
    assert post(cluster, "expect", topic="invoices", records=[{}], scope=scope)[0]["offset"] == 0


def test_a_test_that_begins_during_an_outage_knows_the_earlier_records(cluster):
    fixture = post(cluster, "begin_scope", kind="fixture")
    produce(cluster, "invoices", "old")
    cluster.control("outage", **fixture)
    test = cluster.control("begin_scope")
    cluster.control("end_outage", **test)
    assert cluster.control("expect", topic="invoices", records=[], during="1ms", **test) == []


def test_the_calls_of_several_running_tests_count_from_the_oldest(cluster):
    post(cluster, "begin_scope")
    produce(cluster, "invoices", "tea")
    shared = post(cluster, "begin_scope", kind="run")
    assert len(post(cluster, "expect", topic="invoices", records=[{}], timeout=0.05, **shared)) == 1
    post(cluster, "begin_scope")
    produce(cluster, "invoices", "again")
    assert [each["kind"] for each in post(cluster, "end_scope", **shared)["findings"]] == ["late-record"]


def test_expired_records_fail_it_but_those_that_the_test_has_deleted_do_not(cluster):
    cluster.produce("invoices", "expires")
    cluster.advance("8d")
    with pytest.raises(ControlError, match="have been deleted from invoices-"):
        cluster.expect("invoices", [], during="1ms")
    cluster.produce("orders", "deleted")
    cluster.delete_records("orders")
    assert cluster.expect("orders", [], during="1ms") == []


@pytest.mark.parametrize("is_committed", [True, False])
def test_an_open_transaction_is_awaited(cluster, is_committed):
    cluster.produce("invoices", "first", transaction="committed")
    pending = cluster.produce("invoices", "second", transaction="open")
    with pytest.raises(ExpectationError, match="an open transaction holds back records in invoices-0"):
        cluster.expect("invoices", [{"value": "first"}], timeout=0.05)
    cluster.end_transaction(pending["transactional_id"], commit=is_committed)
    assert cluster.expect("invoices", [{"value": "first"}, *[{"value": "second"}] * is_committed])


def test_during_sees_a_later_record(cluster):
    writer = threading.Timer(0.05, produce, [cluster, "invoices", "tea"])
    writer.start()
    with pytest.raises(ExpectationError, match='"value": "tea"'):
        cluster.expect("invoices", [], during="60s", timeout=0)
    writer.join()


# -- it stands --


@pytest.mark.parametrize(
    "ending",
    [Cluster.stop, Cluster.reset, Cluster.recheck, lambda cluster: cluster.produce("orders", "tea")],
    ids=["stop", "reset", "recheck", "produce"],
)
def test_a_later_record_fails_the_test_once(cluster, ending):
    cluster.produce("invoices", **ANN)
    cluster.expect("invoices", [ANN])
    with producer_of(cluster) as producer:
        producer.produce("invoices", "again", headers={"attempt": "2"})
    with stops(Kind.LATE_RECORD, '{"cents": 700}', '"value": "again", "headers": {"attempt": "2"}'):
        ending(cluster)


def test_produce_ends_it_and_a_later_expect_replaces_it(cluster):
    cluster.expect("invoices", [], during="1ms")
    cluster.produce("invoices", "first")
    cluster.expect("invoices", [{}])
    produce(cluster, "invoices", "second")
    cluster.expect("invoices", [{}, {}])
    assert cluster.recheck() == {"checks": 1, "too_early": 0}


@pytest.mark.parametrize("place", ["call", "scope", "nowhere"])
def test_allow_reaches_the_end_of_a_scope(cluster, place):
    allow = {place: ["late-record"]}
    scope = post(cluster, "begin_scope", allow=allow.get("scope"))["scope"]
    post(cluster, "expect", topic="invoices", records=[], during="1ms", scope=scope, allow=allow.get("call"))
    produce(cluster, "invoices", "tea")
    findings = post(cluster, "end_scope", scope=scope)["findings"]
    assert [(each["kind"], each["stops"]) for each in findings] == [("late-record", True)] * (place == "nowhere")


def test_a_test_may_delete_the_topic_with_its_own_client(cluster, recwarn):
    produce(cluster, "invoices", "tea")
    cluster.expect("invoices", [{}])
    admin = AdminClient(cluster.client_config)
    admin.delete_topics(["invoices"])["invoices"].result(60)
    cluster.stop()
    assert not [each.message for each in recwarn if each.category is KlammWarning]


# -- the input --


def test_input_that_nobody_has_read(cluster):
    cluster.produce("orders", "tea")
    produce(cluster, "invoices", "early")
    for records, topic in ([{}], "invoices"), ([{}, {}], "invoices"), ([], "orders-dlq"):
        with pytest.raises(ExpectationError, match="nobody has read the input in orders-0"):
            cluster.expect(topic, records, timeout=0.05)
    assert cluster.expect("invoices", [{}], allow=["unread-input"])
    assert cluster.expect("orders-dlq", [], during="1ms") == []


def test_an_empty_list_needs_input(cluster):
    with member(cluster, topic="orders"), pytest.raises(ExpectationError, match="pass during"):
        cluster.expect("invoices", [], timeout=0.05)


def test_declared_records_are_input_if_there_is_no_other(cluster):
    with member(cluster, topic="prices") as reader:
        cluster.expect("invoices", [], timeout=60)
        assert reader.values == [b"350"]


def test_http_and_the_command(cluster, capsys):
    cluster.produce("invoices", **ANN)
    status, error = post(cluster, "expect", topic="invoices", records=[])
    assert status == 417 and '"cents": 700' in error
    command = ["control", "--url", cluster.control_url, "expect", "invoices"]
    assert main([*command, f"records={json.dumps([ANN])}", "allow=late-record,filter"]) == 0
    assert json.loads(capsys.readouterr().out)[0]["value"] == {"cents": 700}
    assert main([*command, "records=[]"]) == 1
    assert '"cents": 700' in capsys.readouterr().err
