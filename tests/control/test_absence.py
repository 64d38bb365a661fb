"""A check for absence can be held, and is repeated at the test's end."""

import json
import subprocess
import sys
import threading
import time
import warnings
from contextlib import contextmanager, nullcontext
from urllib.request import urlopen

import pytest

from compat.harness.waiting import wait_until
from klamm.cli.main import main
from klamm.control.names import are_same_dead_letters, misspelling_of
from klamm.findings import Kind
from klamm.testing import Cluster, ControlError, KlammWarning
from tests.control.members import member, produce, producer_of
from tests.finding_kinds import fails_with, finds, stops

EARLY = "returned too early"


@pytest.fixture(scope="module")
def shared():
    with Cluster(topics=["orders", "orders-dlq:2"], control=True) as cluster:
        cluster.empty = cluster.snapshot()
        yield cluster


@pytest.fixture
def cluster(shared):
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", KlammWarning)
        shared.restore(shared.empty)
    return shared


@contextmanager
def shown():
    """Yield a list that gets the texts of the block's warnings."""
    texts = []
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always", KlammWarning)
        yield texts
    texts += [str(each.message) for each in caught]


def deliver(cluster, topic="orders-dlq", value="tea", age_ms=60_000, partition=0):
    """Write a record that an application has made some time ago."""
    with producer_of(cluster) as producer:
        producer.produce(topic, value, partition=partition, timestamp=time.time_ns() // 10**6 - age_ms)


def test_a_held_check_fails_on_a_later_record(cluster):
    writer = threading.Timer(0.1, produce, [cluster, "created-later", "tea"])
    writer.start()
    with pytest.raises(ControlError, match="max_records is 0, but topic created-later has 1"):
        cluster.wait(topic="created-later", max_records=0, during="60s", timeout=0)
    writer.join()


def test_a_held_check_lasts_beyond_its_timeout(cluster):
    cluster.produce("orders", "tea")
    began = time.monotonic()
    assert cluster.wait(topic="orders", records=1, max_records=1, during="2.2s", timeout=0)["records"] == 1
    assert time.monotonic() - began >= 2.2


@pytest.mark.parametrize("arguments", [{"topic": "orders"}, {"group": "g", "lag": 0}, {"max_records": 0}], ids=str)
def test_during_is_not_ignored(cluster, arguments):
    with pytest.raises(ControlError, match=r"max_records \[during\]"):
        cluster.control("wait", **arguments, during=1)


@pytest.mark.parametrize("ending", ["recheck", "reset", "restore"])
def test_a_record_from_before_the_check_gets_a_warning(ending):
    with Cluster(topics=["orders-dlq"]) as cluster:
        arguments = {"id": cluster.snapshot()["id"]} if ending == "restore" else {}
        cluster.wait(topic="orders-dlq", max_records=0)
        deliver(cluster)
        with shown() as texts:
            cluster.control(ending, **arguments)
            assert cluster.recheck() == {"checks": 0, "too_early": 0}
    assert len(texts) == 1 and EARLY in texts[0] and '"tea"} at offset 0 of orders-dlq-0' in texts[0]


@pytest.mark.parametrize(
    ("check", "late", "too_early"),
    [
        ({"max_records": 2}, [{}], 0),
        ({"max_records": 2}, [{}, {"partition": 1}], 1),
        ({"max_records": 1}, [{"age_ms": -1000}], 0),
        ({"max_records": 1, "partition": 0}, [{"partition": 1}], 0),
        ({"max_records": 0, "partition": 1}, [{"partition": 1}], 1),
    ],
    ids=str,
)
def test_only_records_that_would_have_failed_the_check_count(cluster, check, late, too_early):
    cluster.produce("orders-dlq", "rice", partition=0)
    cluster.wait(topic="orders-dlq", **check)
    for each in late:
        deliver(cluster, **each)
    with shown() as texts:
        assert cluster.recheck("orders") == {"checks": 0, "too_early": 0}
        assert cluster.recheck("orders-dlq") == {"checks": 1, "too_early": too_early}
    assert len(texts) == too_early


def read_with_a_consumer(cluster):
    with member(cluster, topic="orders-dlq") as reader:
        wait_until(lambda: reader.values)


@pytest.mark.parametrize(
    "action",
    [
        lambda cluster: cluster.produce("orders", "poison"),
        lambda cluster: cluster.records("orders-dlq", count=1),
        lambda cluster: cluster.records("orders-dlq", where=lambda record: True),
        lambda cluster: cluster.wait(topic="orders-dlq"),
        lambda cluster: cluster.delete_topic("orders-dlq"),
        read_with_a_consumer,
    ],
)
def test_a_test_that_goes_on_gets_no_finding(cluster, action):
    cluster.wait(topic="orders-dlq", max_records=0)
    deliver(cluster)
    action(cluster)
    deliver(cluster)
    assert cluster.recheck()["too_early"] == 0


def test_a_consumer_that_has_read_only_earlier_records_hides_nothing(cluster):
    cluster.produce("orders-dlq", "rice", partition=0)
    read_with_a_consumer(cluster)
    cluster.wait(topic="orders-dlq", max_records=1)
    deliver(cluster)
    with finds(Kind.EARLY_CHECK):
        cluster.recheck()


@pytest.mark.parametrize(("written", "kind"), [("bills-dlq", Kind.EARLY_CHECK), ("bills.DLT", Kind.MISTYPED_TOPIC)])
def test_a_topic_that_is_created_after_the_check(cluster, written, kind):
    cluster.wait(topic="bills-dlq", max_records=0)
    deliver(cluster, written)
    with (stops if kind.stops else finds)(kind, written):
        cluster.recheck()


@pytest.mark.parametrize("ending", ["recheck", "reset"])
def test_a_later_test_gets_no_finding_for_a_check(cluster, ending):
    cluster.wait(topic="orders-dlq", max_records=0)
    cluster.control(ending)
    deliver(cluster)
    assert cluster.recheck() == {"checks": 0, "too_early": 0}


def test_polling_until_a_predicate_matches_is_no_check_for_absence(cluster):
    for value in "milk", "tea":
        deliver(cluster, "orders", value)
        found = cluster.records("orders", where=lambda record: record.value == b"tea", count=0)
    assert len(found) == 1
    deliver(cluster, "orders", "rice")
    assert cluster.recheck()["too_early"] == 0


def test_a_read_is_not_checked_again(cluster):
    assert cluster.records("orders-dlq") == []
    deliver(cluster)
    assert cluster.recheck() == {"checks": 0, "too_early": 0}


@pytest.mark.parametrize("case", ["proved", "copied timestamp", "reset of a later test"])
def test_a_queued_record_fails_only_on_proof(cluster, case):
    (order,) = cluster.produce("orders", "tea")["records"]
    with member(cluster, topic="orders") as application:
        wait_until(lambda: application.values and time.time_ns() // 10**6 > order["timestamp"] + 1)
    without_scope = {"scope": 0} if case == "reset of a later test" else {}
    cluster.control("wait", topic="orders-dlq", max_records=0, **without_scope)
    with producer_of(cluster) as producer:
        producer.produce("orders-dlq", "queued", timestamp=order["timestamp"] + (case != "copied timestamp"))
    with stops(Kind.LATE_RECORD, "queued") if case == "proved" else finds(Kind.EARLY_CHECK, "queued"):
        cluster.reset()


@pytest.mark.parametrize("is_read", [True, False])
def test_a_held_check_that_ends_before_the_input_is_read(cluster, is_read):
    cluster.produce("orders", "tea")
    cluster.wait(topic="orders-dlq", max_records=0, during="1ms")
    if is_read:
        with member(cluster, topic="orders") as application:
            wait_until(lambda: application.values)
    deliver(cluster, age_ms=-1000)
    with stops(Kind.LATE_RECORD, "before anyone had read") if is_read else nullcontext():
        assert cluster.recheck() == {"checks": 1, "too_early": 0}


def test_a_failed_check_shows_the_record(cluster):
    cluster.produce("orders-dlq", values=["first", "second"], headers={"exception": "PriceMissing"})
    with pytest.raises(ControlError, match=r'"second", "headers": {"exception": "PriceMissing"}') as raised:
        cluster.wait(topic="orders-dlq", max_records=1)
    assert "first" not in str(raised.value)


@pytest.mark.parametrize("check", [("wait", {"max_records": 0}), ("records", {})], ids=str)
def test_only_committed_records_behind_an_open_transaction_make_a_check_wait(cluster, check):
    name, arguments = check
    with producer_of(cluster, **{"transactional.id": "ledger"}) as producer:
        producer.init_transactions(30)
        producer.begin_transaction()
        producer.produce("orders", "pending")
        producer.flush(30)
        cluster.control(name, topic="orders", **arguments)
        deliver(cluster, "orders", age_ms=-60_000)
        with stops(Kind.HIDDEN_RECORDS, "orders-0"):
            cluster.control(name, topic="orders", timeout=0.01, **arguments)
        cluster.control(name, topic="orders", allow=["hidden-records"], **arguments)
        producer.commit_transaction(30)
    assert cluster.recheck()["too_early"] == 0


@pytest.mark.parametrize(("age_ms", "too_early"), [(60_000, 1), (-1000, 0)])
def test_a_topic_whose_broker_sets_the_timestamps(cluster, age_ms, too_early):
    cluster.create_topic("stamped", config={"message.timestamp.type": "LogAppendTime"})
    cluster.wait(topic="stamped", max_records=1)
    with producer_of(cluster) as producer:
        for value in "tea", "milk":  # one batch
            producer.produce("stamped", value, timestamp=time.time_ns() // 10**6 - age_ms)
    with shown():
        assert cluster.recheck()["too_early"] == too_early


def test_output_that_inherits_the_old_timestamp_of_new_input(cluster):
    cluster.wait(topic="orders-dlq", max_records=0)
    deliver(cluster, "orders")
    with member(cluster, topic="orders") as application:
        wait_until(lambda: application.values)
    deliver(cluster)
    assert cluster.recheck()["too_early"] == 0


@pytest.mark.parametrize("twin", ["automatic", "created", "read", "filtered", "consumed"])
def test_dead_letters_in_a_twin_of_a_declared_topic(cluster, twin):
    if twin == "created":
        cluster.create_topic("orders.DLT")
    produce(cluster, "orders.DLT", "tea")
    if twin in ("read", "filtered"):
        cluster.records("orders.DLT", where={"value": "tea"} if twin == "filtered" else None)
    elif twin == "consumed":
        with member(cluster, topic="orders.DLT") as reader:
            wait_until(lambda: reader.values)
    cluster.wait(topic="orders-dlq", max_records=0)
    with stops(Kind.MISTYPED_TOPIC, "a client has created orders.DLT") if twin == "automatic" else nullcontext():
        assert cluster.recheck() == {"checks": 1, "too_early": 0}


def test_a_record_that_the_test_has_held_back_gets_no_finding(cluster):
    with producer_of(cluster) as producer, cluster.fault("hold", api="Produce", side="request") as held:
        producer.produce("orders", "tea", timestamp=time.time_ns() // 10**6 - 60_000)
        cluster.wait(fault=held)
        cluster.wait(topic="orders", max_records=0)
    assert cluster.recheck()["too_early"] == 0


def test_the_command_waits_for_as_long_as_the_check_is_held(cluster, monkeypatch):
    monkeypatch.setattr("klamm.cli.control._RESPONSE_S", 0)
    words = [
        "control",
        "--url",
        cluster.control_url,
        "wait",
        "topic=orders",
        "max_records=0",
        "during=2.5s",
        "timeout=2",
    ]
    assert main(words) == 0


def test_a_warning_reaches_other_languages(cluster):
    urlopen(f"{cluster.control_url}/control/wait", b'{"topic": "orders-dlq", "max_records": 0}').close()
    deliver(cluster)
    with urlopen(f"{cluster.control_url}/control/recheck", b"{}") as response:
        assert EARLY in json.loads(response.headers["Klamm-Warnings"])[0]


@pytest.mark.parametrize("failure", ["kill", "pause"])
def test_a_check_that_cannot_be_repeated_is_not_counted(failure):
    with Cluster(topics=["orders"]) as cluster:
        cluster.wait(topic="orders", max_records=0)
        cluster.node(1, failure)
        assert cluster.recheck(timeout=0) == {"checks": 0, "too_early": 0}


# -- names --


@pytest.mark.parametrize(
    ("name", "other", "is_same"),
    [
        ("orders-dlq", "orders.DLT", True), ("orders-dlq", "dead-orders", True), ("shipping", "shiping", True),
        ("ordersDlq", "orders_dead_letter_queue", True), ("shop.invoices", "shop.invoises", True),
        ("orders-dlq", "orders", False), ("orders-dlq", "refunds-dlt", False), ("orders-v1", "orders-v2", False),
        ("orders.created", "orders.rejected", False), ("stock-reserved", "stock-released", False),
        ("payments-input", "payments-output", False), ("orders-valid", "orders-invalid", False),
        ("users.created", "users.updated", False), ("sms-inbound", "sms-outbound", False),
        ("shop.uk", "shop.us", False), ("orders-us", "orders-aus", False), ("mail", "main", False),
    ],
)  # fmt: skip
def test_nearly_identical_names(name, other, is_same):
    for one, two in (name, other), (other, name):
        assert bool(misspelling_of(one, [two]) or are_same_dead_letters(one, two)) == is_same


def test_a_similar_topic_matters_only_if_it_has_records_and_the_name_does_not_exist(cluster):
    with shown() as texts:
        cluster.wait(topic="orders-dlt", max_records=0)
        produce(cluster, "orders-dlq", "tea")
        cluster.create_topic("orders.dlq2")
        cluster.create_topic("orders-dead")
        cluster.wait(topic="orders-dead", max_records=0)
        assert cluster.requests("Produce", topic="orders-dead") == []
    assert texts == []
    for check in cluster.recheck, lambda: cluster.wait(topic="orders-dlt", max_records=0):
        with stops(Kind.MISTYPED_TOPIC, "orders-dlq"):
            check()


def test_a_name_with_one_wrong_letter(cluster):
    cluster.produce("orders", "tea")
    with stops(Kind.MISTYPED_TOPIC, "orders"):
        cluster.wait(topic="ordars", max_records=0)


# -- the end of a test, and the option that makes warnings fail --

PROJECT = """
import time, pytest
from confluent_kafka import Producer
from klamm.testing import Cluster, KlammWarning

def application(config, queued):
    with Producer(config | {"linger.ms": 100_000}) as producer:
        producer.produce("orders-dlq", "tea", timestamp=time.time_ns() // 10**6 - 60_000)
        queued.append(True)
        while True:
            time.sleep(0.01)

def check(cluster):
    cluster.run(application, cluster.client_config, queued := [])
    while not queued:
        time.sleep(0.01)
    cluster.wait(topic="orders-dlq", max_records=0)

def test_own(klamm_cluster):
    check(klamm_cluster)

def test_shared(klamm_session_cluster):
    check(klamm_session_cluster)

def test_block():
    with Cluster() as cluster:
        check(cluster)

def test_expected():
    with pytest.warns(KlammWarning, match="too early"), Cluster() as cluster:
        check(cluster)

@pytest.mark.filterwarnings("ignore:.*too early")
def test_ignored(klamm_cluster):
    check(klamm_cluster)
"""


@pytest.mark.parametrize(
    ("option", "summary"),
    [
        ("-Werror", "5 passed"),
        ("--klamm-fail-on-warnings", "1 failed, 4 passed, 2 errors"),
    ],
)
def test_the_end_of_a_pytest_test(tmp_path, monkeypatch, option, summary):
    monkeypatch.delenv("KLAMM_FAIL_ON_WARNINGS", raising=False)
    (tmp_path / "test_it.py").write_text(PROJECT)
    command = [sys.executable, "-m", "pytest", "--disable-plugin-autoload", "-p", "klamm.testing.plugin", option]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=120, check=False)
    assert f"= {summary}" in done.stdout and EARLY in done.stdout + done.stderr, done.stdout


def test_the_variable_makes_a_warning_fail_but_never_hides_an_error(monkeypatch):
    def run(error):
        with Cluster() as cluster:
            cluster.wait(topic="orders-dlq", max_records=0)
            deliver(cluster)
            if error:
                raise error

    monkeypatch.setenv("KLAMM_FAIL_ON_WARNINGS", "TRUE")
    with fails_with(Kind.EARLY_CHECK):
        run(None)
    with warnings.catch_warnings(record=True) as caught, pytest.raises(ZeroDivisionError):
        run(ZeroDivisionError())
    assert EARLY in str(caught[0].message)
    monkeypatch.setenv("KLAMM_FAIL_ON_WARNINGS", "error")
    with pytest.raises(ValueError, match="KLAMM_FAIL_ON_WARNINGS must be 1, true, 0 or false"):
        Cluster()
