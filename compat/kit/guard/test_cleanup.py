"""Tests which errors the cleanup ignores, retries and gives up on."""

import pytest

from compat.harness.external import ExternalTarget
from compat.harness.waiting import wait_until
from compat.kit.guard import cleanup
from compat.kit.guard.client import Client, Server, error_codes
from klamm.testing import Cluster


@pytest.fixture
def cluster(monkeypatch):
    monkeypatch.setattr(cleanup, "_FAILING_S_MAX", 0)
    monkeypatch.setattr(cleanup, "_PAUSE_S", 0.02)
    monkeypatch.setattr(cleanup, "_waited_in_vain", set())
    with Cluster() as cluster:
        yield cluster


def with_a_group(cluster):
    target = ExternalTarget(cluster.bootstrap_servers)
    target.start()
    name = f"{target.server.guard.prefix}a"
    cluster.create_topic(name)
    with Client(target.server) as client:
        client.call("FindCoordinator", 3, key=name)
        offsets = [{"name": name, "partitions": [{"partition_index": 0, "committed_offset": 0}]}]
        wait_until(lambda: not any(error_codes(client.call("OffsetCommit", 8, group_id=name, topics=offsets))))
    return target


def test_a_denied_listing_is_no_failure(cluster):
    for api in ("DescribeAcls", "DescribeClientQuotas"):
        cluster.fault("error", times=0, api=api, error="CLUSTER_AUTHORIZATION_FAILED")
    with_a_group(cluster).stop()
    assert cluster.topics() == []


def test_a_loading_coordinator_is_retried_in_the_same_version(cluster):
    loading = cluster.fault("error", times=8, api="DeleteGroups", version="2+", error="COORDINATOR_LOAD_IN_PROGRESS")
    with_a_group(cluster).stop()
    assert loading.hits == 8


def test_only_the_first_cleanup_waits_for_a_coordinator_in_vain(cluster, monkeypatch):
    cluster.fault("error", times=0, api="DeleteGroups", error="COORDINATOR_NOT_AVAILABLE")
    monkeypatch.setattr(cleanup, "_COORDINATOR_AGAIN_S_MAX", 0)
    for limit_s in (0.2, 3600):
        monkeypatch.setattr(cleanup, "_COORDINATOR_S_MAX", limit_s)
        with pytest.raises(RuntimeError, match="the coordinator for DeleteGroups stays unavailable"):
            with_a_group(cluster).stop()


@pytest.mark.parametrize("api", ["Metadata", "ListGroups", "ListTransactions"])
def test_what_cannot_be_listed_is_deleted_by_name(cluster, api):
    cluster.create_topic("bystander")
    target = with_a_group(cluster)
    with Client(target.server) as client:
        topics = [
            {"name": target.server.guard.prefix + end, "num_partitions": 1, "replication_factor": 1} for end in "ab"
        ]
        client.call("CreateTopics", topics=topics, timeout_ms=30000)
    with cluster.fault("lose_request", times=0, api=api):
        target.stop()
    assert cluster.topics() == ["bystander"]
    with Client(Server(cluster.bootstrap_servers, None)) as client:
        assert client.call("ListGroups").groups == []
