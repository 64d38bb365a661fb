"""Runs a few rounds of the kill loop, and tests that it detects a truncated log."""

from __future__ import annotations

import pytest

from compat.chaos.forgetting import LossyLoad
from compat.chaos.kill_loop.__main__ import run
from compat.chaos.load import BrokerLoad
from compat.chaos.read_back import ReadBack
from compat.chaos.workers import KafkaPythonProducer, LibrdkafkaGroup, LibrdkafkaProducer
from compat.harness.targets import Target
from compat.history.anomalies import Kind
from compat.history.checker import Checker
from compat.history.ledger import Ledger, make_value
from klamm.testing import Cluster


def test_librdkafka_can_acknowledge_a_record_without_its_offset() -> None:
    """The first batch is stored but gets an error. The second one succeeds, so librdkafka reports both as delivered."""
    ledger = Ledger(1)
    with Cluster(topics=["t:1"]) as cluster:
        with cluster.fault("error", api="Produce", error="NOT_LEADER_OR_FOLLOWER", forward=True):
            with cluster.fault("hold", api="InitProducerId") as held:  # so that both batches are sent together
                producer = LibrdkafkaProducer(ledger, cluster.bootstrap_servers, "t", 1, {"batch.num.messages": 3})
                for _ in range(6):
                    producer.send(0, ledger.send(producer.name))
                cluster.wait(fault=held)
            producer.finish()
        assert len(cluster.requests("Produce")) == 2, "the first batch was not retried"
        ReadBack(cluster.bootstrap_servers, "t", ledger).read_all()
    assert (ledger.acknowledged, ledger.violations) == (6, [])


def test_an_abandoned_producer_is_closed_although_a_record_is_pending() -> None:
    ledger = Ledger(1)
    with Cluster(topics=["t:1"]) as cluster, cluster.fault("hold", api="Produce") as held:
        producer = KafkaPythonProducer(ledger, cluster.bootstrap_servers, "t", 1)
        producer.send(0, ledger.send(producer.name))
        cluster.wait(fault=held)
        producer.abandon()
        assert producer._producer._closed
        assert not producer._producer._sender.is_alive()
    (violation,) = ledger.violations
    assert violation.startswith("kafka-python: record 0 was given up")


def test_a_gap_in_the_offsets_is_found() -> None:
    ledger = Ledger(1)
    log = [(0, offset, make_value("p", ledger.send("p"))) for offset in (0, 5)]
    ReadBack("", "t", ledger).check_batch(Checker(ledger, "the reader"), log)
    assert ledger.violations == ["partition 0: offset 5 was read after 0"]


class _SkipsPartitionZero(LibrdkafkaProducer):
    def send(self, partition: int, number: int) -> None:
        super().send(1, number)


def test_a_loss_is_found_while_another_partition_grows(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("compat.chaos.read_back.TIMEOUT_S", 1)
    ledger = Ledger(2)
    ledger.acknowledge("p", ledger.send("p"), 0, 0)
    with Cluster(topics=["t:2"]) as cluster:
        producer = _SkipsPartitionZero(ledger, cluster.bootstrap_servers, "t", 100)
        producer.start()
        try:
            ReadBack(cluster.bootstrap_servers, "t", ledger).read_on(Checker(ledger, "the reader"))
        finally:
            producer.stop()
    assert "without record 0 of p" in ledger.violations[0]


def test_a_group_that_is_sent_back_is_found() -> None:
    ledger = Ledger(1)
    ledger.attempt_commit("g", {0: 5})
    ledger.commit("g", {0: 5})
    with Cluster(topics=["t:1"]) as cluster:
        group = LibrdkafkaGroup(ledger, cluster.bootstrap_servers, "t", "g")
        group.positions = {0: 2}
        group.step()
        group.finish()
    assert ledger.violations == ["g was sent back to {0: 2} after it had committed {0: 5}"]


def test_three_kills(fresh_target: Target) -> None:
    totals = run(fresh_target, BrokerLoad(fresh_target.bootstrap, rate=2000), 3, seed=3)
    assert totals["violations"] == []
    assert totals["acknowledged"] == totals["sent"] > 1500


class _Load(LossyLoad, BrokerLoad):
    pass


class _Forgetful:
    """A broker whose disk loses the newest records of one partition when it is killed."""

    def __init__(self, target: Target, load: _Load) -> None:
        self._target = target
        self._load = load
        self.bootstrap = target.bootstrap
        self.start = target.start

    def kill(self) -> None:
        self._target.kill()
        self._load.forget([self._target.data_dir])


def test_a_truncated_log_is_found(fresh_target: Target) -> None:
    load = _Load(fresh_target.bootstrap, rate=2000)
    try:
        totals = run(_Forgetful(fresh_target, load), load, 1, seed=1)
    finally:
        load.abandon()  # or its clients would use CPU time during all later tests
    assert totals["per_round"][0]["read"] > 0
    assert load.ledger.anomaly_counts[Kind.LOST_WRITE]
