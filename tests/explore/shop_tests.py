"""A user's tests of a shop, and a function that runs pytest on them."""

import shutil
import subprocess
import sys
from pathlib import Path

TESTS = """
import functools, json, sys, threading, time, uuid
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


class Billing:
    def __init__(self, config):
        settings = {"group.id": "billing", "auto.offset.reset": "earliest", "enable.auto.commit": False}
        self.consumer = Consumer(config | settings)
        self.consumer.assign([TopicPartition("orders", 0)])  # a member would be expelled, and might fetch again
        self.producer, self.stopped = Producer(config), threading.Event()

    def run(self):
        while not self.stopped.is_set():
            if (record := self.consumer.poll(0.05)) is not None and not record.error():
                self.producer.produce("invoices", json.dumps({"order": json.loads(record.value())["id"]}))
                self.producer.flush()
                self.consumer.commit(record, asynchronous=False)
        self.consumer.close()


def test_an_object(klamm_cluster):
    klamm_cluster.create_topic("invoices")
    klamm_cluster.produce("orders", values=ORDERS)
    billing = Billing(klamm_cluster.client_config)
    with klamm_cluster.run(billing.run, stop=billing.stopped.set):
        klamm_cluster.records("invoices", count=3)


def test_buggy_command(klamm_cluster):
    klamm_cluster.produce("orders", values=ORDERS)
    with klamm_cluster.run([sys.executable, "billing.py"]):
        klamm_cluster.records("invoices", count=3, timeout=60)


def test_two_steps(klamm_cluster):
    klamm_cluster.produce("orders", ORDERS[0])
    with klamm_cluster.run([sys.executable, "billing.py", "fixed"]):
        klamm_cluster.expect("invoices", [{}], timeout=60)
        klamm_cluster.expect("orders-dead", [], timeout=60)
        klamm_cluster.produce("orders", ORDERS[1])
        klamm_cluster.expect("invoices", [{}, {}], timeout=60)


RUNS = []


def test_passes_once(klamm_cluster):
    from klamm.explore.under_pytest import exploration

    exploration.Options = functools.partial(exploration.Options, start_timeout_s=3600)  # a needless wait now hangs
    RUNS.append(None)
    assert len(RUNS) == 1, "the second run"
    test_fixed_command(klamm_cluster)


def test_is_interrupted(klamm_cluster):
    raise KeyboardInterrupt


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
