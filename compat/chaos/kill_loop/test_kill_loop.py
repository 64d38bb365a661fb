"""Runs a few rounds of the kill loop, and tests that it detects a truncated log."""

from __future__ import annotations

from pathlib import Path

from compat.chaos.kill_loop.__main__ import run
from compat.chaos.load import TOPIC, BrokerLoad
from compat.chaos.read_back import ReadBack
from compat.chaos.workers import LibrdkafkaGroup, LibrdkafkaProducer
from compat.harness.targets import Target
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


def test_a_gap_in_the_offsets_is_found() -> None:
    ledger = Ledger(1)
    log = [(0, offset, make_value("p", ledger.send("p"))) for offset in (0, 5)]
    ReadBack("", "t", ledger).check_batch(Checker(ledger, "the reader"), log)
    assert ledger.violations == ["partition 0: offset 5 was read after 0"]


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


class _Forgetful:
    """A broker whose disk loses the newest records of one partition whenever it is killed."""

    def __init__(self, target: Target, data_dir: Path) -> None:
        self._target = target
        self._log = data_dir / f"{TOPIC}-0" / "00000000000000000000.log"
        self.bootstrap = target.bootstrap
        self.start = target.start

    def kill(self) -> None:
        self._target.kill()
        data = self._log.read_bytes()
        self._log.write_bytes(data[: len(data) // 2])


def test_a_log_cut_in_half_is_found(fresh_target: Target) -> None:
    load = BrokerLoad(fresh_target.bootstrap, rate=2000)
    try:
        run(_Forgetful(fresh_target, fresh_target.data_dir), load, 1, seed=1)
    except TimeoutError:
        pass  # producers may wait for ever for records that the broker has forgotten
    finally:
        violations = list(load.violations)
        load.abandon()  # or its clients would use CPU time during all later tests
    assert violations
