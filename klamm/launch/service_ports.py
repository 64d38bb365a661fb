"""Assigns ports to the HTTP services. Each service has its own port, or shares the `--http` port."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import TYPE_CHECKING

from klamm.launch.spec import SERVICE_PORTS, SHARED
from klamm.server.config.sources.client_listener import advertised_host
from klamm.server.config.values import ConfigError
from klamm.system.addresses import Address, address_text

if TYPE_CHECKING:
    from klamm.launch.ports import Ports
    from klamm.server.config.broker_config import BrokerConfig


def plan_services(
    requested: Mapping[str, int | bool], brokers: Mapping[int, Address], other_ports: Collection[int], ports: Ports
) -> tuple[dict[int, dict[str, int]], dict[str, list[str]]]:
    """Choose the port of each HTTP service on each broker. Raises ConfigError or OSError.

    `brokers` has the brokers' client addresses. Returns two dicts: the service ports of each broker by broker id, and
    the `id@host:port` addresses of each service by service name.
    """
    first = first_ports(requested, [*(address.port for address in brokers.values()), *other_ports], len(brokers))
    by_broker = {
        node_id: {name: ports.take(address.host, port and port + index, f"--{name}") for name, port in first.items()}
        for index, (node_id, address) in enumerate(brokers.items())
    }
    hosts = {node_id: advertised_host(address.host) for node_id, address in brokers.items()}
    peers = {
        name: [f"{node_id}@{address_text(hosts[node_id], own[name])}" for node_id, own in by_broker.items()]
        for name in first
    }
    return by_broker, peers


def first_ports(requested: Mapping[str, int | bool], listeners: Collection[int], brokers: int = 1) -> dict[str, int]:
    """Return the first broker's port for each service that has its own port; 0 means any free port.

    Further brokers use the following ports. `listeners` are the ports of the Kafka listeners. Raises ConfigError on a
    conflict.
    """
    taken = {port: "the Kafka listener" for port in listeners if port}
    ports = {name: _claim(name, port, taken, brokers) for name, port in requested.items() if port is not True}
    for name, port in requested.items():
        if port is True and (name == SHARED or SHARED not in requested):
            ports[name] = _claim(name, _first_free(SERVICE_PORTS[name], taken, brokers), taken, brokers)
    return ports


def check_control_port(control: Address, config: BrokerConfig, services: Mapping[str, int | bool]) -> None:
    """Raise ConfigError if one of a node's listeners or HTTP `services` would take the control port."""
    brokers, controllers = config.listeners.broker, config.listeners.controller
    users = [("the Kafka listener", each.host, each.port) for each in (*brokers, *controllers)]
    ports = first_ports(services, [each.port for each in brokers])
    users += [(f"--{name}", first.host, port) for first in brokers[:1] for name, port in ports.items()]
    for user, host, port in users:
        if port == control.port and _overlap(host, control.host):
            raise ConfigError("--control", port, f"another port: {user} has {port}")


def _overlap(host: str, other: str) -> bool:
    """Return whether two hosts share an address, as far as is known without resolving their names."""
    first, second = ({"localhost": "127.0.0.1", "": "0.0.0.0"}.get(each, each) for each in (host, other))
    is_same_family = (":" in first) == (":" in second)
    return first == second or (is_same_family and not {first, second}.isdisjoint({"0.0.0.0", "::"}))


def _claim(name: str, port: int, taken: dict[int, str], brokers: int) -> int:
    if port:
        for each in range(port, port + brokers):
            if each in taken:
                other = taken[each]
                way_out = "" if SHARED in (name, other[2:]) or other[:2] != "--" else ", or --http for a common port"
                raise ConfigError(f"--{name}", port, f"another port: {other} has {each}{way_out}")
            taken[each] = f"--{name}"
    return port


def _first_free(port: int, taken: Collection[int], brokers: int) -> int:
    """Return the lowest port, starting at `port`, that is the first of `brokers` consecutive free ports."""
    while any(each in taken for each in range(port, port + brokers)):
        port += 1
    return port
