"""`compact` makes one pass over all records of a topic, on every replica."""

import pytest

from klamm.testing import Cluster, ControlError
from tests.cluster_settings import LONG_TIMEOUTS
from tests.control.timer_world import CONFIG, world_of


@pytest.fixture(scope="module")
def cluster():
    with Cluster(config=CONFIG) as cluster:
        yield cluster


def removed(cluster, world):
    return cluster.compact(world.name)["removed_records"]


@pytest.mark.parametrize(
    "process", [False, pytest.param(True, marks=pytest.mark.soak("a slower variant of a case that CI runs"))]
)
def test_every_replica_is_compacted_whatever_the_dirty_ratio(process):
    with Cluster(brokers=3, process=process, config=CONFIG | LONG_TIMEOUTS) as cluster, world_of(cluster) as world:
        world.create_topic(cleanup_policy="compact", min_cleanable_dirty_ratio=1)
        assert removed(cluster, world) == 0
        world.produce(*"abab")
        assert (removed(cluster, world), world.keys()) == (2, "ab")
        world.produce(*"ca")
        assert [removed(cluster, world) for _ in range(2)] == [1, 0]
        for node_id in cluster.nodes:
            cluster.move(world.name, to=node_id)
            assert world.keys() == "bca"


def test_the_pass_is_complete_also_if_the_keys_do_not_fit_the_cleaners_map():
    with Cluster(config={"log.cleaner.io.buffer.load.factor": 0.00001}) as cluster, world_of(cluster) as world:
        world.create_topic(cleanup_policy="compact", min_cleanable_dirty_ratio=1)
        world.produce(*[str(number % 100) for number in range(300)])
        assert removed(cluster, world) == 200


def test_a_tombstone_stays_for_its_retention_after_the_first_pass(cluster, world):
    world.create_topic(cleanup_policy="compact")
    cluster.advance("2d")
    world.produce(*"ab")
    world.produce("a", value=None)
    cluster.advance("2d")
    assert (removed(cluster, world), world.keys()) == (1, "ba")
    cluster.advance("23h")
    assert removed(cluster, world) == 0
    cluster.advance("2h")
    assert (removed(cluster, world), world.keys()) == (1, "b")


def test_the_compaction_lag_holds(cluster, world):
    world.create_topic(cleanup_policy="compact", min_cleanable_dirty_ratio=1, min_compaction_lag_ms=world.ms())
    world.produce(*"aa")
    assert world.around(lambda: removed(cluster, world)) == [0, 1]


def test_an_open_transaction_stops_the_pass_and_an_aborted_one_is_removed(cluster, world):
    world.create_topic(cleanup_policy="compact", min_cleanable_dirty_ratio=1)
    world.produce(*"aa")
    world.begin_transaction(world.init_producer(), *"bc")
    assert world.around(lambda: (removed(cluster, world), world.keys())) == [(0, "aabc"), (3, "a")]


def test_what_cannot_be_compacted_is_refused(cluster, world):
    world.create_topic()
    for topic, status, text in ((world.name, 409, "cleanup.policy"), ("missing", 404, "does not exist")):
        with pytest.raises(ControlError, match=text) as raised:
            cluster.compact(topic)
        assert raised.value.status == status
    with Cluster(config={"log.cleaner.enable": False}) as without:
        without.create_topic("t", config={"cleanup.policy": "compact"})
        with pytest.raises(ControlError, match=r"log\.cleaner\.enable"):
            without.compact("t")
