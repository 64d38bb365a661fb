"""The recipes of docs/guides/recipes.md with kafka-python. `test_recipes.py` runs them, also with their bugs."""

import json
from contextlib import closing, suppress

import pytest
from kafka import KafkaConsumer, KafkaProducer
from kafka.errors import KafkaError


def bill(config, charge):
    own = {"group_id": "billing", "enable_auto_commit": False, "auto_offset_reset": "earliest"}
    with closing(KafkaConsumer("orders", **config, **own)) as consumer:
        while True:
            for (order,) in consumer.poll(timeout_ms=50, max_records=1).values():
                charge(order.value)
                with suppress(KafkaError):  # the order will come again
                    consumer.commit()


def test_lost_response(klamm_cluster):
    klamm_cluster.fault("lose_response", api="Produce")
    with closing(KafkaProducer(**klamm_cluster.kafka_python_config, enable_idempotence=True)) as producer:
        producer.send("orders", b"tea").get()
    assert [record.value for record in klamm_cluster.records("orders")] == [b"tea"]


def test_death_at_a_record(klamm_cluster):
    klamm_cluster.produce("orders", "tea")
    with pytest.raises(ZeroDivisionError):
        klamm_cluster.run(bill, klamm_cluster.kafka_python_config, lambda order: 1 / 0).wait()
    assert klamm_cluster.offsets("billing")["lag"] == 1


@pytest.mark.klamm(topics={"orders": {"records": ["tea"]}})
def test_failed_commit(klamm_cluster):
    charges = []

    def charge(order):
        if order not in charges:
            charges.append(order)

    klamm_cluster.fault("run", api="OffsetCommit", control="expel billing")
    with klamm_cluster.run(bill, klamm_cluster.kafka_python_config, charge):
        klamm_cluster.wait(group="billing", lag=0)
    assert charges == [b"tea"]


@pytest.mark.klamm(brokers=3, topics=["orders"])
def test_moved_leader(klamm_cluster):
    with closing(KafkaProducer(**klamm_cluster.kafka_python_config, acks="all")) as producer:
        for count in (1, 2):
            producer.send("orders", b"tea")
            klamm_cluster.records("orders", count=count, timeout=3)
            klamm_cluster.move("orders")


@pytest.mark.klamm(brokers=3, topics=["orders:1:3"], config={"replica.lag.time.max.ms": 60_000})
def test_isolated_leader(klamm_cluster):
    former, config = klamm_cluster.leader("orders"), klamm_cluster.kafka_python_config
    with closing(KafkaProducer(**config, acks=1)) as hasty, closing(KafkaProducer(**config, acks=-1)) as careful:
        with klamm_cluster.fault("hold", api="Produce", side="request", times=2) as held:
            lost, kept = hasty.send("orders", b"lost"), careful.send("orders", b"kept")
            klamm_cluster.wait(fault=held, hits=2)
            klamm_cluster.node(former, "isolate")
        lost.get()
        klamm_cluster.node(former, "rejoin")
        kept.get()
    assert [record.value for record in klamm_cluster.records("orders")] == [b"kept"]


@pytest.mark.klamm(topics={"orders": {"records": ["too old"]}})
def test_retention(klamm_cluster):
    klamm_cluster.advance("8d")
    klamm_cluster.seek("billing", "orders", to=0)
    klamm_cluster.produce("orders", "milk")
    with klamm_cluster.run(bill, klamm_cluster.kafka_python_config, print):
        klamm_cluster.wait(group="billing", lag=0, timeout=5)


def transfer(config, approve):
    for _ in range(3):
        with suppress(KafkaError), closing(KafkaProducer(**config, transactional_id="transfers")) as producer:
            producer.init_transactions()
            producer.begin_transaction()
            producer.send("ledger", b"debit").get()
            approve()
            producer.commit_transaction()
            return


def test_transaction_timeout(klamm_cluster):
    durations = iter(["2m", "1s"])
    transfer(klamm_cluster.kafka_python_config, approve=lambda: klamm_cluster.advance(next(durations)))
    assert [record.value for record in klamm_cluster.records("ledger")] == [b"debit"]


@pytest.mark.klamm(topics={"orders": {"records": ["{oops", "1"]}, "dead-orders": 1})
def test_poison_record(klamm_cluster):
    def charge(order):
        try:
            json.loads(order)
        except ValueError:
            with closing(KafkaProducer(**klamm_cluster.kafka_python_config)) as producer:
                producer.send("dead-orders", order).get()

    klamm_cluster.fault("error", api="Produce", error="NOT_ENOUGH_REPLICAS")
    with klamm_cluster.run(bill, klamm_cluster.kafka_python_config, charge):
        klamm_cluster.wait(group="billing", lag=0)
    assert [record.value for record in klamm_cluster.records("dead-orders")] == [b"{oops"]
