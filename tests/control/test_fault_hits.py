"""The list of hits that the report's timeline shows."""

import time

import pytest

from klamm.kproto.messages.produce import ProduceResponse
from klamm.testing import Cluster
from klamm.testing.wire import WireClient
from tests.control.fault_probes import LISTING, hits_of, listed
from tests.proxy.item_requests import produce


@pytest.mark.parametrize("process", [False, True])
def test_hits_survive_a_kill_and_a_reset(process):
    with Cluster(topics=["orders:1"], process=process) as cluster:
        cluster.fault("count")
        cluster.fault("error", api="Produce", error="NOT_ENOUGH_REPLICAS")
        before_ms = time.time() * 1000 - 1
        with WireClient(cluster.bootstrap_servers, client_id="billing") as client:
            for _ in range(2):
                client.ask(produce(("orders", 0)), 9, ProduceResponse)
        cluster.nodes[1].kill()
        cluster.nodes[1].start()
        cluster.reset()
        (hit,) = hits_of(cluster)
    rule = "fault 2 (do=error api=Produce error=NOT_ENOUGH_REPLICAS)"
    assert hit["text"] == f"{rule} hit Produce v9 from billing at node 1: orders[0]"
    assert before_ms <= hit["time"] <= time.time() * 1000


def test_only_the_latest_hits_are_kept(monkeypatch):
    monkeypatch.setattr("klamm.control.disruptions.fault_ledger._HITS_MAX", 2)
    with Cluster() as cluster:
        for _ in range(3):
            with cluster.fault("error", **LISTING):
                listed(cluster)
        assert [hit["text"][:7] for hit in hits_of(cluster)] == ["fault 2", "fault 3"]
