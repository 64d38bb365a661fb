"""`expect` with an empty list returns only when each kind of consumer has dealt with the input."""

import threading
from contextlib import closing

import pytest
from confluent_kafka import Consumer, ShareConsumer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from klamm.control.expecting import steps
from klamm.findings import Kind
from klamm.testing import Cluster, ExpectationError
from tests.control.members import member, produce, producer_of
from tests.finding_kinds import finds

QUICK = {"fetch.wait.max.ms": 10, "auto.offset.reset": "earliest", "enable.auto.commit": False, "log_level": 0}
STYLES = {
    "automatic": {"enable.auto.commit": True, "auto.commit.interval.ms": 20, "enable.auto.offset.store": False},
    "new": {"group.protocol": "consumer"},
    "latest": {"auto.offset.reset": "latest"},
    "uncommitted": {"isolation.level": "read_uncommitted"},
}


@pytest.fixture
def cluster():
    groups = {"workers": {"config": {"share.auto.offset.reset": "earliest"}}}
    with Cluster(topics=["orders:2", "orders-retry", "orders-dlq", "changelog"], groups=groups) as cluster:
        yield cluster


class Stage:
    """A consumer that stops at each record until `gate` opens, and then writes that record to `target`."""

    def __init__(self, cluster, style, topic="orders", target="changelog", group="billing"):
        self.cluster, self.style, self.topic, self.target, self.group = cluster, style, topic, target, group
        self.gate, self.has_record = threading.Event(), threading.Event()

    def run(self):
        is_transactional = self.style == "transactional"
        producer = producer_of(self.cluster, **{"transactional.id": "billing"} if is_transactional else {})
        if is_transactional:
            producer.init_transactions(30)
        with closing(self._consumer()) as consumer:
            while True:
                polled = consumer.poll(0.01)
                for record in polled if self.style == "share" else [polled] * (polled is not None):
                    self._handle(consumer, producer, record)

    def _consumer(self):
        config = self.cluster.client_config
        if self.style == "share":
            consumer = ShareConsumer(config | {"group.id": "workers", "log_level": 0})
        else:
            consumer = Consumer(config | QUICK | {"group.id": self.group} | STYLES.get(self.style, {}))
        if self.style in ("assigned", "no group"):
            consumer.assign([TopicPartition(self.topic, 0, 0)])
        else:
            consumer.subscribe([self.topic])
        return consumer

    def _handle(self, consumer, producer, record):
        self.has_record.set()
        while not self.gate.wait(0.01):
            pass
        if self.style == "transactional":
            producer.begin_transaction()
        producer.produce(self.target, record.value())
        assert producer.flush(30) == 0
        if self.style == "transactional":
            offsets = consumer.position(consumer.assignment())
            producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), 30)
            producer.commit_transaction(30)
        elif self.style == "automatic":
            consumer.store_offsets(record)
        elif self.style not in ("share", "no group"):
            consumer.commit(record, asynchronous=False)


def is_waiting(cluster, cause):
    with pytest.raises(ExpectationError, match=f"{cause}.*(pass during|allow=)") as raised:
        cluster.expect("orders-dlq", [], timeout=0.05)
    return raised.value.status == 408


@pytest.mark.parametrize("style", ["manual", "new", "automatic", "transactional", "share", "assigned"])
@pytest.mark.parametrize("target", ["changelog", "orders-dlq"])
def test_the_verdict_comes_after_the_commit(cluster, style, target):
    produce(cluster, "orders", "tea")  # as an HTTP endpoint would
    stage = Stage(cluster, style, target=target)
    with cluster.run(stage.run):
        assert stage.has_record.wait(60) and is_waiting(cluster, "committed the input in orders-0")
        stage.gate.set()
        if target == "changelog":
            assert cluster.expect("orders-dlq", [], timeout=60) == []
        else:
            with pytest.raises(ExpectationError, match="a record that is not expected"):
                cluster.expect("orders-dlq", [], timeout=60)


def test_a_retry_topic_is_followed(cluster):
    first = Stage(cluster, "manual", target="orders-retry")
    second = Stage(cluster, "manual", "orders-retry", "orders-dlq", "billing-retry")
    first.gate.set()
    cluster.produce("orders", "tea")
    cluster.run(first.run)
    cluster.wait(group="billing", lag=0, timeout=60)
    assert is_waiting(cluster, "no group reads the retries in orders-retry-0")
    with cluster.run(second.run):
        assert second.has_record.wait(60)
        assert is_waiting(cluster, "group billing-retry has not committed the input in orders-retry-0")
        second.gate.set()
        cluster.expect("orders-dlq", [{"value": "tea"}], timeout=60)


def test_a_consumer_without_a_group_suffices_only_for_a_list_with_records(cluster):
    cluster.produce("orders", "tea")
    cluster.produce("prices", "unread reference data")
    stage = Stage(cluster, "no group")
    stage.gate.set()
    with cluster.run(stage.run):
        cluster.expect("changelog", [{"value": "tea"}], timeout=60)
        assert is_waiting(cluster, "no group has committed")


def test_a_list_with_records_waits_until_all_input_is_delivered(cluster):
    produce(cluster, "changelog", "complete")
    with closing(Consumer(cluster.client_config | QUICK | {"group.id": "billing"})) as consumer:
        consumer.subscribe(["orders"])
        cluster.produce("orders", "tea", partition=0)
        assert consumer.poll(60).value() == b"tea"
        consumer.pause([TopicPartition("orders", 1)])
        with cluster.fault("hold", api="Fetch", side="request", times=0) as held:
            cluster.wait(fault=held)
            cluster.produce("orders", "milk", partition=1)
            with pytest.raises(ExpectationError, match="no client has been sent all input in orders-1"):
                cluster.expect("changelog", [{}], timeout=0.05)
        consumer.resume([TopicPartition("orders", 1)])
        assert cluster.expect("changelog", [{}], timeout=60)


def test_a_stopped_application_and_the_group_of_an_earlier_one(cluster):
    with member(cluster, "earlier", "orders"):
        cluster.wait(group="earlier", timeout=60)
    cluster.produce("orders", "tea")
    with member(cluster, "billing", "orders"):
        cluster.wait(group="billing", lag=0, timeout=60)
    assert cluster.expect("orders-dlq", []) == []


def test_an_offset_that_the_test_has_set_is_no_evidence(cluster):
    cluster.produce("orders", "tea")
    cluster.seek("billing", "orders", to="latest")
    assert is_waiting(cluster, "group billing has skipped input")


def test_a_topic_without_a_reader_only_warns_beside_committed_input(cluster):
    cluster.produce("prices", "350")
    cluster.produce("orders", "poison", partition=0)
    with member(cluster, "pricing", "prices"):
        cluster.wait(group="pricing", lag=0, timeout=60)
        with finds(Kind.UNREAD_TOPIC, "nobody has read orders-0"):
            assert cluster.expect("orders-dlq", [], timeout=60) == []


def test_a_skipped_record_is_not_dealt_with(cluster):
    cluster.produce("orders", "poison", partition=0)
    stage = Stage(cluster, "latest")
    stage.gate.set()
    with cluster.run(stage.run):
        cluster.wait(group="billing", timeout=60)
        cluster.produce("orders", "tea", partition=0)
        assert cluster.expect("orders-dlq", [], allow=["skipped-input"], timeout=60) == []
        assert is_waiting(cluster, "group billing has skipped input in orders-0")


def test_aborted_input_leaves_no_lag_and_is_no_evidence(cluster):
    cluster.produce("orders", "tea", transaction="aborted")
    stage = Stage(cluster, "uncommitted", target="orders-dlq")
    with cluster.run(stage.run):
        assert stage.has_record.wait(60) and is_waiting(cluster, "has no committed record")


def test_an_output_topic_with_the_name_of_another_services_retries(cluster):
    cluster.produce("orders", "tea")
    stage = Stage(cluster, "manual", target="payment-retry")
    stage.gate.set()
    with cluster.run(stage.run):
        assert cluster.expect("orders-dlq", [], timeout=60) == []


def test_parallel_tests_have_only_their_own_input(cluster):
    mine, other = cluster.control("begin_scope"), cluster.control("begin_scope")
    cluster.control("produce", topic="orders", value="tea", **mine)
    cluster.control("produce", topic="prices", value="350", **other)
    stage = Stage(cluster, "manual")
    with cluster.run(stage.run, stop_warnings=False), member(cluster, "pricing", "prices"):
        assert stage.has_record.wait(60)
        assert cluster.control("expect", topic="prices-dead", records=[], timeout=60, **other) == []
        cluster.control("end_scope", **other)
        with pytest.raises(ExpectationError, match="billing has not committed"):
            cluster.control("expect", topic="orders-dlq", records=[], timeout=0.05, **mine)


def test_what_an_earlier_test_has_read_is_no_evidence():
    with Cluster(topics={"orders": {"records": ["old"]}, "refunds": 1, "orders-dlq": 1}) as cluster:
        first = cluster.control("begin_scope")
        with member(cluster, "billing", "orders"):
            assert cluster.control("expect", topic="orders-dlq", records=[], timeout=60, **first) == []
            cluster.control("end_scope", **first)
            second = cluster.control("begin_scope")
            with pytest.raises(ExpectationError, match="before this test"):
                cluster.control("expect", topic="orders-dlq", records=[], timeout=0.05, **second)
            cluster.control("produce", topic="refunds", value="new", **second)
            with pytest.raises(TimeoutError, match="unread-input"):
                cluster.control("wait", group="billing", lag=0, timeout=0.05, **second)


@pytest.fixture(scope="class")
def processed():
    with Cluster(topics=["orders", "orders-dlq", "refunds-dlq"]) as cluster:
        cluster.produce("orders", "poison")
        stage = Stage(cluster, "manual", target="orders-dlq")
        stage.gate.set()
        with cluster.run(stage.run):
            cluster.wait(group="billing", lag=0, timeout=60)
            yield cluster


def test_a_shared_fixtures_input_is_no_evidence_for_a_topic_that_it_has_filled(processed):
    assert processed.expect("refunds-dlq", [], timeout=60) == []
    with pytest.raises(ExpectationError, match="has read the input in orders-0 before this test"):
        processed.expect("orders-dlq", [], timeout=0.5)
    processed.produce("orders", "more poison")
    processed.expect("orders-dlq", [{"value": "more poison"}], timeout=60)


def test_an_explored_test_waits_for_the_commit(cluster, monkeypatch):
    monkeypatch.setattr(steps, "_COMMIT_WAIT_S", 60)
    cluster.produce("orders", "tea")
    stage = Stage(cluster, "manual")
    with cluster.run(stage.run):
        assert stage.has_record.wait(60)
        threading.Timer(0.5, stage.gate.set).start()  # the application is slow
        cluster.control("expect", topic="orders-dlq", records=[], only_waits=True)
        assert cluster.offsets("billing", "orders")["lag"] == 0


def test_an_explored_test_goes_on_without_a_commit_whatever_the_topic_has(cluster, monkeypatch):
    monkeypatch.setattr(steps, "_COMMIT_WAIT_S", 0.1)
    produce(cluster, "orders-dlq", "a duplicate")
    cluster.produce("orders", "tea")
    stage, arguments = Stage(cluster, "manual"), {"topic": "orders-dlq", "records": [], "only_waits": True}
    with pytest.raises(ExpectationError, match="nobody has read"):
        cluster.control("expect", timeout=0.5, **arguments)
    with cluster.run(stage.run):  # it never commits
        assert cluster.control("expect", timeout=60, **arguments) == []


def test_another_group_with_the_same_client_id_is_no_evidence_for_a_wait(cluster):
    with member(cluster, "billing", "changelog"), member(cluster, "audit", "orders-retry"):
        cluster.wait(group="billing", timeout=60)
        produce(cluster, "orders-retry", "seen")
        cluster.wait(group="audit", lag=0, timeout=60)
        cluster.produce("orders", "tea")
        with pytest.raises(TimeoutError, match="unread-input"):
            cluster.wait(group="billing", lag=0, timeout=0.05)


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_the_tests_own_reader_counts_only_while_it_is_open(cluster, protocol):
    cluster.produce("orders", values=["tea", "coffee"], partition=0)
    stage = Stage(cluster, "manual")
    stage.gate.set()
    with cluster.run(stage.run, stop_warnings=False):
        cluster.wait(group="billing", lag=0, timeout=60)
        config = cluster.client_config | QUICK | {"group.id": "reader", "group.protocol": protocol}
        with closing(Consumer(config)) as reader:
            reader.subscribe(["changelog"])
            reader.commit(reader.poll(60), asynchronous=False)
            with pytest.raises(ExpectationError, match="the test's own consumer, close it first"):
                cluster.expect("orders-dlq", [], timeout=0.5)
        assert cluster.expect("orders-dlq", [], timeout=60) == []


@pytest.mark.parametrize("is_produced", [False, True])
def test_an_application_that_has_stopped_amid_its_input_is_no_evidence(cluster, is_produced):
    if is_produced:
        cluster.produce("orders", values=["tea", "coffee"], partition=0)
    else:
        produce(cluster, "orders", "tea", "coffee")
    with closing(Consumer(cluster.client_config | QUICK | {"group.id": "billing"})) as consumer:
        consumer.subscribe(["orders"])
        consumer.commit(consumer.poll(60), asynchronous=False)
    with pytest.raises(ExpectationError, match="committed the input in orders-0"):
        cluster.expect("orders-dlq", [], timeout=0.5)


def test_a_second_stage_that_assigns_its_partitions_is_waited_for(cluster):
    cluster.produce("orders", values=["tea", "coffee"], partition=0)
    stage = Stage(cluster, "manual")
    stage.gate.set()
    with cluster.run(stage.run, stop_warnings=False):
        cluster.wait(group="billing", lag=0, timeout=60)
        with closing(Consumer(cluster.client_config | QUICK | {"group.id": "second"})) as second:
            second.assign([TopicPartition("changelog", 0, 0)])
            second.commit(second.poll(60), asynchronous=False)
            with pytest.raises(ExpectationError, match="second has not committed"):
                cluster.expect("orders-dlq", [], timeout=0.5)


def test_input_in_a_topic_that_a_client_has_created_again(cluster):
    produce(cluster, "orders-retry", "a", "b", "c")
    cluster.produce("orders-retry", "old")
    admin = AdminClient(cluster.client_config)
    admin.delete_topics(["orders-retry"])["orders-retry"].result(60)
    admin.create_topics([NewTopic("orders-retry", 1)])["orders-retry"].result(60)
    for value in "tea", "coffee":
        cluster.produce("orders-retry", value)
    with member(cluster, "billing", "orders-retry"):
        assert cluster.expect("orders-dlq", [], timeout=60) == []


def test_a_crash_ends_it(cluster):
    def crash():
        raise KeyError("price")

    cluster.run(crash)
    with pytest.raises(KeyError, match="price"):
        cluster.expect("orders-dlq", [{}], timeout="1h")
