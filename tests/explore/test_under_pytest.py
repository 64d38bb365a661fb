"""`pytest --klamm-explore` repeats existing tests with faults, and the cluster gives the verdict."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = [pytest.mark.posix("its applications need SIGTERM"), pytest.mark.timeout(300)]

TESTS = """
import json, sys, threading, time, uuid
import pytest
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

ORDERS = [{"id": number, "cups": 1} for number in range(3)]


def test_fixed_command(klamm_cluster):
    klamm_cluster.produce("orders", values=ORDERS)
    with klamm_cluster.run([sys.executable, "billing.py", "fixed"]):
        assert len(klamm_cluster.records("invoices", count=3)) == 3  # a duplicate fails this


def bill(config, orders="orders", invoices="invoices", group="billing"):
    consumer = Consumer(config | {"group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False})
    producer = Producer(config)
    consumer.subscribe([orders])
    try:
        while True:
            if (record := consumer.poll(0.05)) is not None and not record.error():
                producer.produce(invoices, json.dumps({"order": json.loads(record.value())["id"]}))
                producer.flush()
                consumer.commit(record, asynchronous=False)
    finally:
        consumer.close()


@pytest.fixture
def cluster(klamm_session_cluster):
    klamm_session_cluster.reset()
    return klamm_session_cluster


def test_buggy_function(cluster):
    cluster.reset()
    producer = Producer(cluster.client_config)
    for order in ORDERS:
        producer.produce("orders", json.dumps(order))
    producer.produce("customers", "ann")
    producer.flush()
    cluster.create_topic("invoices")
    with cluster.run(bill, cluster.client_config):
        while len(cluster.records("invoices")) < 3:  # a lost record makes this loop endless
            time.sleep(0.05)
        producer.produce("audit", "done")
        producer.flush()


def test_buggy_command(klamm_cluster):
    klamm_cluster.produce("orders", values=ORDERS)
    with klamm_cluster.run([sys.executable, "billing.py"]):
        klamm_cluster.records("invoices", count=3, timeout=60)


def test_random_names(klamm_cluster):
    orders, invoices, group = (f"{name}-{uuid.uuid4()}" for name in ("orders", "invoices", "billing"))
    klamm_cluster.produce(orders, values=ORDERS)
    with klamm_cluster.run(bill, klamm_cluster.client_config, orders, invoices, group):
        klamm_cluster.records(invoices, count=3)


LATE = '''
import os, threading
from confluent_kafka import Consumer, Producer
config = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}
consumer, producer = Consumer(config | {"group.id": "late", "auto.offset.reset": "earliest"}), Producer(config)
consumer.subscribe(["orders"])
while True:
    if (record := consumer.poll(0.1)) is not None and not record.error():
        threading.Timer(4, producer.produce, ["invoices", record.value()]).start()
        consumer.commit(record, asynchronous=False)
'''


def test_late_output(klamm_cluster):
    klamm_cluster.produce("orders", values=ORDERS)
    with klamm_cluster.run([sys.executable, "-c", LATE]):
        klamm_cluster.records("invoices", count=3, timeout=60)


def test_takeover(klamm_cluster):
    klamm_cluster.produce("orders", values=ORDERS)
    first = klamm_cluster.run([sys.executable, "-c", "import time; time.sleep(600)"])
    with klamm_cluster.run([sys.executable, "billing.py", "fixed"]):
        first.stop()
        klamm_cluster.records("invoices", count=3)


def beat(config, has_begun):
    while not has_begun.is_set():
        time.sleep(0.05)
    producer = Producer(config)
    while True:
        producer.produce("heartbeats", "alive")
        time.sleep(0.2)


def test_heartbeats(klamm_cluster):
    klamm_cluster.produce("orders", values=ORDERS)
    config, has_begun = klamm_cluster.client_config, threading.Event()
    with klamm_cluster.run(bill, config), klamm_cluster.run(beat, config, has_begun):
        klamm_cluster.records("invoices", count=1)
        has_begun.set()
        klamm_cluster.records("invoices", count=3)


def test_ticker(klamm_cluster):
    (has_begun := threading.Event()).set()
    with klamm_cluster.run(beat, klamm_cluster.client_config, has_begun):
        klamm_cluster.records("heartbeats", count=3)


def copy_or_raise(config):
    consumer = Consumer(config | {"group.id": "copy", "auto.offset.reset": "earliest", "fetch.wait.max.ms": 10})
    producer, errors = Producer(config | {"retries": 0}), []
    consumer.assign([TopicPartition("orders", 0, 0)])
    try:
        while not any(errors):
            if (record := consumer.poll(0.05)) is not None:
                producer.produce("invoices", record.value(), on_delivery=lambda error, _: errors.append(error))
                producer.flush()
        raise KafkaException(errors[-1])
    finally:
        consumer.close()


def test_quick_crash(klamm_cluster):
    klamm_cluster.produce("orders", values=ORDERS)
    with klamm_cluster.run(copy_or_raise, klamm_cluster.client_config):
        klamm_cluster.records("invoices", count=3)


def test_expected_crash(klamm_cluster):
    klamm_cluster.produce("orders", "not JSON")
    with pytest.raises(ValueError), klamm_cluster.run(bill, klamm_cluster.client_config) as billing:
        billing.wait()


def test_failing(klamm_cluster):
    assert klamm_cluster.topics() == ["orders"]


def test_without_an_application(klamm_cluster):
    klamm_cluster.produce("orders", "tea")
"""


def run_pytest(tmp_path, *arguments):
    shutil.copy(Path(__file__).with_name("apps") / "billing.py", tmp_path)
    (tmp_path / "test_shop.py").write_text(TESTS)
    plugins = ["--disable-plugin-autoload", "-p", "klamm.testing.plugin", "-p", "pytest_timeout"]
    command = [sys.executable, "-m", "pytest", *plugins, *arguments]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    return done.returncode, done.stdout + done.stderr


def test_duplicates_and_crashes_do_not_fail_a_test(tmp_path):
    status, output = run_pytest(tmp_path, "--klamm-explore", "-k", "test_fixed_command")
    assert status == 0, output
    assert "  duplicated kill-after-write:invoices\n" in output
    assert "  crashed refused-write:invoices\n" in output
    assert "not_reached" not in output


def test_findings_fail_a_test_and_spare_its_own_producer(tmp_path):
    status, output = run_pytest(tmp_path, "--klamm-explore", "-k", "test_buggy_function")
    assert status == 1
    assert "The application reads orders, and klamm compares its output in invoices." in output
    assert "\nlost refused-write:invoices\n" in output
    assert "\nstuck garbage:orders\n" in output
    assert "Replay: pytest test_shop.py::test_buggy_function --klamm-replay garbage:orders\n" in output
    assert "kill-" not in output  # a function cannot be killed
    assert "Not tested: signals\n" in output


def test_a_replay_shows_the_timeline_and_can_be_accepted(tmp_path):
    (tmp_path / "known.txt").write_text("STUCK tombstone:orders  # on purpose\r\n", encoding="utf-16")
    replay = ["test_shop.py::test_buggy_command", "--klamm-replay", "tombstone:orders"]
    status, output = run_pytest(tmp_path, *replay, "--klamm-accept", "known.txt")
    assert status == 0, output
    assert "has crashed: the command has exited with status 1" in output and "1 fault: 1 stuck" in output


def test_faults_find_topics_with_random_names(tmp_path):
    status, output = run_pytest(tmp_path, "-k", "test_random_names", "--klamm-replay", "refused-write:invoices-*")
    assert status == 1
    assert "\nlost refused-write:invoices-*\n" in output


def test_output_that_comes_long_after_its_commit_is_not_lost(tmp_path):
    status, output = run_pytest(tmp_path, "-k", "test_late_output", "--klamm-replay", "kill-before-commit")
    assert status == 0, output
    assert "1 fault: 1 passed" in output


@pytest.mark.parametrize(
    ("arguments", "totals"), [([], "1 passed"), (["--klamm-strict", "-k", "test_expected_crash"], "1 failed")]
)
def test_a_session_in_which_no_fault_strikes_fails(tmp_path, arguments, totals):
    status, output = run_pytest(tmp_path, "--klamm-explore", "-k", "test_without", *arguments)
    assert status == 1
    assert "no fault has struck, so nothing was tested" in output and f"= {totals}, " in output


def test_a_session_in_which_no_fault_strikes_can_be_accepted(tmp_path):
    (tmp_path / "known.txt").write_text("untested everything")
    assert run_pytest(tmp_path, "--klamm-explore", "-k", "test_without", "--klamm-accept", "known.txt")[0] == 0


def test_an_application_that_exits_during_a_long_refusal_is_restarted_only_afterwards(tmp_path):
    status, output = run_pytest(tmp_path, "-k", "test_quick_crash", "--klamm-replay", "replicas-down:invoices")
    assert status == 0 and "The application exited with KafkaException" in " ".join(output.split()), output


def test_a_test_may_stop_one_application_and_wait_for_another(tmp_path):
    status, output = run_pytest(tmp_path, "-k", "test_takeover", "--klamm-replay", "tombstone:orders")
    assert status == 0 and "1 fault: 1 passed" in output, output


@pytest.mark.soak("waits long for timeouts")
def test_a_topic_with_heartbeats_is_ignored(tmp_path):
    status, output = run_pytest(tmp_path, "-k", "test_heartbeats", "--klamm-replay", "refused-write:invoices")
    assert status == 1 and "\nlost refused-write:invoices\n" in output, output
    assert "The application keeps writing to heartbeats, so klamm ignores that topic." in output


@pytest.mark.soak("waits long for timeouts")
def test_an_application_whose_only_output_never_stops_gets_faults(tmp_path):
    status, output = run_pytest(tmp_path, "-k", "test_ticker", "--klamm-explore")
    assert status == 0 and "1 fault has struck, aimed at heartbeats." in output, output


def test_other_tests_keep_their_result(tmp_path):
    status, output = run_pytest(tmp_path, "--klamm-explore", "-k", "test_failing or test_without or test_expected")
    assert status == 1
    assert "its application crashes without a fault" in output
    assert "1 failed, 2 passed" in output and "assert [] == ['orders']" in output and "No fault applies" in output


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["--klamm-accept", "known.txt"], "--klamm-accept needs --klamm-explore"),
        (["--klamm-strict"], "--klamm-strict needs --klamm-explore"),
        (["--klamm-explore", "--klamm-accept", "known.txt"], "known.txt: No such file or directory"),
        (["--klamm-replay", "typo", "-k", "test_without"], "there is no fault typo for this test"),
    ],
)
def test_wrong_options_are_explained(tmp_path, arguments, message):
    status, output = run_pytest(tmp_path, *arguments)
    assert status != 0 and message in output
