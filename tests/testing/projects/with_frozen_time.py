"""A user's tests with time-machine and freezegun. klamm is first imported while time is frozen."""

import datetime
import os
import sys
import time

import freezegun
import pytest
import time_machine
from clients import use

BEGAN_MS = time.time() * 1000
CONFIG = {"offsets.topic.num.partitions": 1, "group.initial.rebalance.delay.ms": 5}


def is_real(timestamps):
    return all(0 <= timestamp - BEGAN_MS < 600_000 for timestamp in timestamps)


def travel(year):
    return time_machine.travel(datetime.datetime(year, 1, 1, tzinfo=datetime.UTC), tick=False)


def test_freezing_does_not_load_klamm():
    with freezegun.freeze_time("2001-01-01"):
        assert "klamm.testing.cluster" not in sys.modules


def test_imported_while_frozen():
    with travel(2001), freezegun.freeze_time("2002-01-01"):
        from klamm.testing import Cluster

        with Cluster(brokers=3, secure="tls,oauth", config=CONFIG, process=False) as cluster:
            assert cluster.nodes[1].pid == os.getpid()
            assert is_real(use(cluster))


@pytest.mark.parametrize("year", [2001, 2045])
def test_travel_after_the_start(klamm_module_cluster, year):
    with travel(year):
        assert is_real(use(klamm_module_cluster))
        klamm_module_cluster.reset()
