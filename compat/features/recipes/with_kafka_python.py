"""The recipes of docs/guides/recipes.md with kafka-python. `test_recipes.py` runs them, also with their bugs."""

import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from threading import Event

import pytest
from kafka import KafkaConsumer, KafkaProducer
from kafka.errors import KafkaError


def send(cluster, topic, *values):
    with closing(KafkaProducer(bootstrap_servers=cluster.bootstrap_servers)) as producer:
        for value in values:
            producer.send(topic, value, partition=0)
        producer.flush()


def values(cluster, topic):
    return [record.value for record in cluster.records(topic)]


def billing_consumer(servers, **more):
    own = {"group_id": "billing", "enable_auto_commit": False, "auto_offset_reset": "earliest"}
    return KafkaConsumer("orders", bootstrap_servers=servers, **own, **more)


def next_batch(consumer):
    return [record for records in consumer.poll(timeout_ms=50).values() for record in records]


@contextmanager
def running(servers, step, *arguments):
    """Call `step(consumer, *arguments)` again and again on a thread, as the application's main loop does."""

    def loop():
        with closing(billing_consumer(servers)) as consumer:
            while not stopped.is_set():
                step(consumer, *arguments)

    stopped = Event()
    with ThreadPoolExecutor() as pool:
        result = pool.submit(loop)
        try:
            yield
        finally:
            stopped.set()
    result.result()


def place_order(servers, order):
    with closing(KafkaProducer(bootstrap_servers=servers, enable_idempotence=True)) as producer:
        producer.send("orders", order).get()


@pytest.mark.klamm(topics=["orders"])
def test_lost_response(klamm_cluster):
    with klamm_cluster.fault("lose_response", api="Produce", topic="orders"):
        place_order(klamm_cluster.bootstrap_servers, b"tea")
    assert values(klamm_cluster, "orders") == [b"tea"]


def bill(consumer, charge):
    if batch := next_batch(consumer):
        for record in batch:
            charge(record.value)
        consumer.commit()


@pytest.mark.klamm(topics=["orders"])
def test_death_in_a_batch(klamm_cluster):
    charged = set()

    def charge_and_die(order):
        if order == b"milk":
            raise SystemExit
        charged.add(order)

    send(klamm_cluster, "orders", b"tea", b"milk", b"rice")
    with closing(billing_consumer(klamm_cluster.bootstrap_servers, client_id="first")) as first:
        with suppress(SystemExit):
            while True:
                bill(first, charge_and_die)
        with klamm_cluster.fault("hold", client_id="first", side="request", times=0, optional=True):
            klamm_cluster.expel("billing")
            with running(klamm_cluster.bootstrap_servers, bill, charged.add):
                klamm_cluster.wait(group="billing", lag=0)
    assert charged == {b"tea", b"milk", b"rice"}


def bill_once(consumer, charges):
    if batch := next_batch(consumer):
        for record in batch:
            if record.value not in charges:
                charges.append(record.value)
        with suppress(KafkaError):  # the batch will come again
            consumer.commit()


@pytest.mark.klamm(topics=["orders"])
def test_failed_commit(klamm_cluster):
    charges = []
    with running(klamm_cluster.bootstrap_servers, bill_once, charges):
        with klamm_cluster.fault("hold", api="OffsetCommit", side="request") as commit:
            send(klamm_cluster, "orders", b"tea")
            klamm_cluster.wait(fault=commit)
            klamm_cluster.expel("billing")
        klamm_cluster.wait(group="billing", lag=0)
    assert charges == [b"tea"]


def order_producer(servers):
    return KafkaProducer(bootstrap_servers=servers, acks="all")


@pytest.mark.klamm(brokers=3, topics=["orders"])
def test_moved_leader(klamm_cluster):
    with closing(order_producer(klamm_cluster.bootstrap_servers)) as producer:
        producer.send("orders", b"tea").get()
        klamm_cluster.wait(topic="orders", records=1)
        klamm_cluster.move("orders")
        producer.send("orders", b"milk").get()
        klamm_cluster.wait(topic="orders", records=2, timeout=3)
    assert values(klamm_cluster, "orders") == [b"tea", b"milk"]


@pytest.mark.klamm(topics=["orders"])
def test_retention(klamm_cluster):
    charges = []

    def run_with(order):
        with running(klamm_cluster.bootstrap_servers, bill, charges.append):
            klamm_cluster.wait(group="billing", members=1)
            send(klamm_cluster, "orders", order)
            klamm_cluster.wait(group="billing", lag=0)

    run_with(b"tea")
    send(klamm_cluster, "orders", b"too old")
    klamm_cluster.advance("8d")
    send(klamm_cluster, "orders", b"milk")
    run_with(b"rice")
    assert charges == [b"tea", b"milk", b"rice"]


def transfer(servers, approve):
    for _ in range(3):
        producer = KafkaProducer(bootstrap_servers=servers, transactional_id="transfers")
        with suppress(KafkaError), closing(producer):
            producer.init_transactions()
            producer.begin_transaction()
            producer.send("ledger", b"debit").get()
            approve()
            producer.send("ledger", b"credit").get()
            producer.commit_transaction()
            return


@pytest.mark.klamm(topics=["ledger"])
def test_transaction_timeout(klamm_cluster):
    durations = iter(["2m", "1s"])
    transfer(klamm_cluster.bootstrap_servers, approve=lambda: klamm_cluster.advance(next(durations)))
    assert values(klamm_cluster, "ledger") == [b"debit", b"credit"]


def bill_or_set_aside(consumer, producer, charge):
    if batch := next_batch(consumer):
        for record in batch:
            try:
                charge(json.loads(record.value))
            except ValueError:
                producer.send("dead-orders", record.value).get()
        consumer.commit()


@pytest.mark.klamm(topics=["orders", "dead-orders"])
def test_poison_record(klamm_cluster):
    charges = []
    send(klamm_cluster, "orders", b'"tea"', b"{oops", b'"milk"')
    with (
        closing(KafkaProducer(bootstrap_servers=klamm_cluster.bootstrap_servers)) as producer,
        klamm_cluster.fault("error", api="Produce", topic="dead-orders", error="NOT_ENOUGH_REPLICAS"),
        running(klamm_cluster.bootstrap_servers, bill_or_set_aside, producer, charges.append),
    ):
        klamm_cluster.wait(group="billing", lag=0)
        assert values(klamm_cluster, "dead-orders") == [b"{oops"]
    assert charges == ["tea", "milk"]
