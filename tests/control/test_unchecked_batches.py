"""A `corrupt` rule whose consumer checks no CRC gets a hint."""

import warnings
from contextlib import closing

import pytest
from confluent_kafka import Consumer, TopicPartition

from compat.harness.waiting import wait_until
from klamm.testing import Cluster


@pytest.mark.filterwarnings("error::klamm.testing.KlammWarning")
@pytest.mark.parametrize(("checks", "process"), [(False, False), (True, False), (False, True)])
def test_only_a_consumer_that_reads_past_the_batch_gets_a_hint(checks, process):
    with Cluster(process=process) as cluster, warnings.catch_warnings(record=True) as caught:
        cluster.produce("t", "a")
        cluster.produce("t", "b")
        config = {"group.id": "g", "check.crcs": checks, "fetch.wait.max.ms": 10, "fetch.error.backoff.ms": 0}
        with closing(Consumer(cluster.client_config | config)) as consumer, cluster.fault("corrupt") as fault:
            consumer.assign([TopicPartition("t", 0, 0)])
            wait_until(lambda: (message := consumer.poll(0.05)) is not None and message.value() == b"b")
            wait_until(lambda: len(cluster.requests("Fetch")) > 2)
            assert fault.hits == 1
    hints = [str(each.message) for each in caught]
    assert len(hints) == (not checks)
    assert all("read past the corrupt batch in t-0" in each and "check.crcs=true" in each for each in hints)
