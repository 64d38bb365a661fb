"""`KLAMM_EARLIER_BEHAVIOUR` gives what the first 0.2.0 did, and without it the later behaviour stands."""

import contextlib

import pytest

from klamm.kproto.errors import KafkaError
from klamm.testing import Cluster, ControlError
from klamm.testing.wire import WireClient
from tests.control.timer_scenarios import ask


def lag(cluster, _):
    cluster.produce("t", records=[{"partition": 0}, {"partition": 1}])
    cluster.seek("g", "t", 0, to=1)
    with contextlib.suppress(ControlError):
        return cluster.wait(group="g", lag=0, timeout=0)["lag"] == 0
    return False


def log(cluster, caplog):
    with caplog.at_level("INFO"):
        cluster.nodes[1].restart()
    return "started node 1" in caplog.text


def report(cluster, _):
    cluster.produce("t", "tea")
    return cluster.report()["text"] == ""


def restore(cluster, _):
    with WireClient(cluster.bootstrap_servers) as wire:
        ask(wire, "ListGroups", 4)
        cluster.restore(cluster.snapshot())
        with contextlib.suppress(OSError, KafkaError):
            return not ask(wire, "ListGroups", 4)
    return True


def timeouts(cluster, _):
    with pytest.raises(ControlError, match="timed out") as raised:
        cluster.wait(topic="t", timeout=0)
    return not isinstance(raised.value, TimeoutError)


@pytest.mark.parametrize("is_earlier", [lag, log, report, restore, timeouts])
@pytest.mark.parametrize("is_chosen", [False, True])
def test_each_behaviour(is_earlier, is_chosen, monkeypatch, caplog):
    monkeypatch.setenv("KLAMM_EARLIER_BEHAVIOUR", is_earlier.__name__ * is_chosen)
    with Cluster(topics=["t:2"]) as cluster:
        assert is_earlier(cluster, caplog) == is_chosen


def test_an_unknown_behaviour_is_refused(monkeypatch):
    monkeypatch.setenv("KLAMM_EARLIER_BEHAVIOUR", "LAG, logs")
    with pytest.raises(ValueError, match="takes some of lag, log, report, restore, timeouts; not logs"):
        Cluster()
