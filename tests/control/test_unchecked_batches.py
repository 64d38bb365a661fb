"""A `corrupt` rule whose consumer checks no CRC fails its test."""

from contextlib import closing, nullcontext

import pytest
from confluent_kafka import Consumer, TopicPartition

from compat.harness.waiting import wait_until
from klamm.findings import Kind
from klamm.testing import Cluster
from tests.finding_kinds import stops


@pytest.mark.parametrize(
    ("checks", "process", "ending"), [(False, False, "clear"), (True, False, "clear"), (False, True, "stop")]
)
def test_only_a_consumer_that_reads_past_the_batch_fails(checks, process, ending):
    with Cluster(process=process, faults=["do=corrupt"]) as cluster:
        cluster.produce("t", "a")
        cluster.produce("t", "b")
        config = {"group.id": "g", "check.crcs": checks, "fetch.wait.max.ms": 10, "fetch.error.backoff.ms": 0}
        with closing(Consumer(cluster.client_config | config)) as consumer:
            consumer.assign([TopicPartition("t", 0, 0)])
            assert bool(consumer.poll(30).error()) == checks
            wait_until(lambda: checks or len(cluster.requests("Fetch")) > 2)
        with nullcontext() if checks else stops(Kind.UNNOTICED_CORRUPTION, "t-0", "check.crcs=true"):
            getattr(cluster, ending)()


def test_an_absurd_offset_after_a_failed_check_is_no_evidence():
    with Cluster(faults=["do=corrupt"]) as cluster:
        cluster.produce("t", values=["tea" * 100])
        cluster.produce("t", "b")
        config = {"group.id": "g", "check.crcs": True, "fetch.wait.max.ms": 10, "log_level": 0}
        with closing(Consumer(cluster.client_config | config)) as consumer:
            consumer.assign([TopicPartition("t", 0, 0)])
            assert consumer.poll(30).error()
            wait_until(lambda: len(cluster.requests("Fetch")) > 2)
        assert cluster.clear()["hits"] == 1
