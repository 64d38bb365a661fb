"""The ports of the HTTP services."""

from __future__ import annotations

import contextlib

import pytest

from klamm.launch.plan import plan_cluster
from klamm.launch.service_ports import first_ports
from klamm.launch.spec import ClusterSpec
from klamm.server.config.values import ConfigError


@pytest.mark.parametrize(
    ("requested", "brokers", "own", "shared"),
    [
        ({}, 1, {}, None),
        ({"registry": True, "rest": 1}, 1, {"registry": 8081, "rest": 1}, None),
        ({"registry": 0, "rest": 0}, 1, {"registry": 0, "rest": 0}, None),
        ({"http": True}, 1, {}, 8080),
        ({"http": 5, "registry": True, "rest": 6}, 1, {"rest": 6}, 5),
        ({"registry": True, "rest": True}, 3, {"registry": 8081, "rest": 8084}, None),
        ({"registry": True, "rest": 8082}, 3, {"registry": 8085, "rest": 8082}, None),
    ],
)
def test_ports(requested: dict[str, int], brokers: int, own: dict[str, int], shared: int | None) -> None:
    assert first_ports(requested, [9092], brokers) == own | ({} if shared is None else {"http": shared})


@pytest.mark.parametrize(
    ("requested", "brokers", "reason"),
    [
        (
            {"registry": 7, "rest": 7},
            1,
            "--rest: 7 is not valid; expected another port: --registry has 7, or --http for a common port",
        ),
        (
            {"registry": 7, "rest": 8},
            2,
            "--rest: 8 is not valid; expected another port: --registry has 8, or --http for a common port",
        ),
        ({"registry": 7, "http": 7}, 1, "--http: 7 is not valid; expected another port: --registry has 7"),
        ({"registry": 9092}, 1, "--registry: 9092 is not valid; expected another port: the Kafka listener has 9092"),
        ({"registry": -1}, 1, "--registry: -1 is not valid; expected a port from 0 to 65535"),
        ({"registry": 65535}, 2, "--registry: 65535 is not valid; expected a port with 1 more above it, up to 65535"),
    ],
)
def test_refused(requested: dict[str, int], brokers: int, reason: str) -> None:
    with pytest.raises(ConfigError) as caught:
        ClusterSpec(brokers, **requested).check()
        first_ports(requested, [9092, 0], brokers)
    assert str(caught.value) == reason


def test_each_broker_has_its_own_and_knows_those_of_the_others():
    spec = ClusterSpec(2, controllers=1, memory=True, port=0, registry=0, http=0)
    first, second, controller = plan_cluster(spec, {}).nodes
    assert controller.services == {}
    assert len({*first.services.values(), *second.services.values()} - {0}) == 4
    peers = [f"{node.node_id}@127.0.0.1:{node.services['registry']}" for node in (first, second)]
    assert first.service_peers["registry"] == second.service_peers["registry"] == peers


@pytest.mark.parametrize(
    ("control", "collides"),
    [
        ("127.0.0.1:9093", True),
        ("localhost:9093", True),
        ("0.0.0.0:9093", True),
        ("127.0.0.1:9094", True),
        ("127.0.0.2:9093", False),
        ("[::1]:9093", False),
        ("127.0.0.1:9096", False),
    ],
)
def test_the_control_port_is_compared_with_the_ports_of_all_nodes(
    control: str, collides: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("klamm.launch.ports.Ports.take", lambda _self, _host, port=0, _option="": port)
    with pytest.raises(ConfigError, match="the Kafka listener has") if collides else contextlib.nullcontext():
        assert len(plan_cluster(ClusterSpec(2, memory=True, port=9092, control=control), {}).nodes) == 2
