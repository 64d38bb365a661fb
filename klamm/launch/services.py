"""The HTTP services of `klamm start`. They are off by default, and only imported if they are switched on.

A further service is a class with the interface `HttpService` and a row in `SERVICES`.
"""

from __future__ import annotations

import argparse
import os
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

from klamm.cli.service_ports import DEFAULT, SHARED, ServicePorts, plan_ports
from klamm.server.config.addresses import Address, address_text, parse_voters
from klamm.server.config.values import ConfigError

if TYPE_CHECKING:
    from klamm.runtime.network import Network
    from klamm.server.broker import Broker
    from klamm.server.config.broker_config import BrokerConfig
    from klamm.server.http_services import HttpPort, HttpService
    from klamm.server.security.http_access import HttpAccess
    from klamm.server.service import Service


class Surroundings(NamedTuple):
    """What a new service gets. `services` has those of earlier rows that are switched on, by name."""

    broker: Broker
    network: Network
    services: Mapping[str, HttpService]
    registries: Mapping[int, Address]
    """The Schema Registries of a cluster on this machine, by broker."""
    consoles: Mapping[int, Address]
    is_console_remote: bool
    access: HttpAccess | None

    @property
    def own_headers(self) -> Mapping[str, str]:
        """Those that identify this node to the services of others."""
        return {} if self.access is None else self.access.own_headers


class ServiceRow(NamedTuple):
    """`name`: the flag, and the key in the ready file. `home`: the path of the address in the ready file."""

    name: str
    port: int
    help: str
    new: Callable[[Surroundings], HttpService]
    home: str = ""


def _new_registry(surroundings: Surroundings) -> HttpService:
    from klamm.registry.service import RegistryService

    return RegistryService(surroundings.broker, surroundings.network, surroundings.registries, surroundings.own_headers)


def _new_rest(surroundings: Surroundings) -> HttpService:
    from klamm.rest.service import RestService

    registry = surroundings.services.get("registry")
    return RestService(surroundings.broker, surroundings.network, None if registry is None else registry.respond)


def _new_metrics(surroundings: Surroundings) -> HttpService:
    from klamm.metrics.service import MetricsService

    return MetricsService(surroundings.broker, surroundings.services)


def _new_console(surroundings: Surroundings) -> HttpService:
    from klamm.console.service import ConsoleService

    return ConsoleService(
        surroundings.broker,
        surroundings.network,
        surroundings.services.get("registry"),
        surroundings.consoles,
        is_remote=surroundings.is_console_remote,
        asks_users=surroundings.access is not None and surroundings.access.asks_users,
        own_headers=surroundings.own_headers,
    )


SERVICES: Final = (
    ServiceRow("registry", 8081, "run a Schema Registry", _new_registry),
    ServiceRow("rest", 8082, "serve records and topics as Confluent's REST Proxy does", _new_rest),
    ServiceRow("metrics", 9404, "serve metrics for Prometheus", _new_metrics, "/metrics"),
    ServiceRow("console", 9021, "run the web console", _new_console, "/console/"),
)
"""On a common port, the first service with a path gets its requests."""
_DEFAULT_PORTS: Final = {SHARED: 8080} | {row.name: row.port for row in SERVICES}


def add_service_arguments(parser: argparse.ArgumentParser) -> None:
    services = parser.add_argument_group(
        "HTTP services",
        "each with an optional port (0: a free port); with --brokers: one for each broker, on consecutive ports",
    )
    for row in SERVICES:
        _add_flag(services, row.name, f"{row.help} (default port: {row.port})")
    _add_flag(services, SHARED, f"run all of them on one port (default: {_DEFAULT_PORTS[SHARED]})")
    services.add_argument("--console-remote", action="store_true", help="serve the console to other machines, too")
    parser.add_argument("--registry-nodes", help=argparse.SUPPRESS)
    parser.add_argument("--console-nodes", help=argparse.SUPPRESS)


def _add_flag(group: argparse._ArgumentGroup, name: str, text: str) -> None:
    group.add_argument(f"--{name}", type=int, nargs="?", const=DEFAULT, metavar="PORT", help=text)


def _ports(args: argparse.Namespace, listeners: Sequence[int], brokers: int = 1) -> ServicePorts:
    requested = {name: getattr(args, name) for name in (*(row.name for row in SERVICES), SHARED)}
    return plan_ports(requested, _DEFAULT_PORTS, listeners, brokers)


class OptionalServices:
    """Those of one node. Raises ConfigError if its configuration does not allow them."""

    def __init__(self, args: argparse.Namespace, config: BrokerConfig) -> None:
        self._host = config.listeners.broker[0].host if config.listeners.broker else ""
        self._ports = _ports(args, [listener.port for listener in config.listeners.broker])
        self._registries = parse_voters((args.registry_nodes or "").split(",")) or {}
        self._consoles = parse_voters((args.console_nodes or "").split(",")) or {}
        self._is_console_remote: bool = args.console_remote
        self._opened: dict[str, HttpPort] = {}
        if "broker" in config.roles:
            return
        shared = {} if self._ports.shared is None else {SHARED: self._ports.shared}
        for name, port in (self._ports.own | shared).items():
            raise ConfigError(f"--{name}", port, "a node that is a broker; this one is a controller")

    def new(self, broker: Broker, network: Network) -> list[Service]:
        rows = [row for row in SERVICES if self._ports.port_of(row.name) is not None]
        if not rows:
            return []
        from klamm.server.http_services import HttpPort

        access, network = _protected(broker, network)
        services: dict[str, HttpService] = {}
        for row in rows:
            surroundings = Surroundings(
                broker, network, dict(services), self._registries, self._consoles, self._is_console_remote, access
            )
            services[row.name] = row.new(surroundings)
        for name, port in self._ports.own.items():
            self._opened[name] = HttpPort(broker, network, Address(self._host, port), [services[name]], access)
        ports = list(self._opened.values())
        if self._ports.shared is not None:
            together = [name for name in services if name not in self._ports.own]
            address = Address(self._host, self._ports.shared)
            ports.append(HttpPort(broker, network, address, [services[name] for name in together], access))
            self._opened.update(dict.fromkeys(together, ports[-1]))
        return [*services.values(), *ports]

    def addresses(self) -> dict[str, str]:
        """Name -> URL, for the ready file."""
        return {row.name: self._opened[row.name].url + row.home for row in SERVICES if row.name in self._opened}


def _protected(broker: Broker, network: Network) -> tuple[HttpAccess | None, Network]:
    """What protects the services of a broker, and the network for requests between them. Raises ConfigError."""
    from klamm.server.http_services import http_listener
    from klamm.server.security.node_secret import secret_from

    listener = http_listener(broker.config)
    if listener.security_protocol == "PLAINTEXT" and broker.policies is None:
        return None, network
    from klamm.server.security.http_access import HttpAccess

    access = HttpAccess(broker, secret_from(os.environ))
    if access.tls is not None:
        from klamm.server.security.outgoing import TlsNetwork

        network = TlsNetwork(broker.config, listener.name, broker.clock)
        network.current.follow(broker, broker.config.of_listener(listener.name))
    return access, network


class ClusterServices:
    """Those of a cluster on this machine: one of each kind for each broker. Raises ConfigError."""

    def __init__(
        self,
        args: argparse.Namespace,
        brokers: Mapping[int, Address],
        free_ports: Callable[[int], list[int]],
        *,
        is_encrypted: bool,
    ) -> None:
        """`brokers`: their listeners for clients, by id. `is_encrypted`: these have TLS, and so the services."""
        self._scheme = "https" if is_encrypted else "http"
        self._is_console_remote: bool = args.console_remote
        ports = _ports(args, [each.port for each in brokers.values()], len(brokers))
        first = ports.own | ({} if ports.shared is None else {SHARED: ports.shared})
        free = iter(free_ports(len(brokers) * list(first.values()).count(0)))
        self._addresses: dict[str, dict[int, Address]] = {
            name: {
                node_id: Address(listener.host, port + index if port else next(free))
                for index, (node_id, listener) in enumerate(brokers.items())
            }
            for name, port in first.items()
        }

    def _of(self, name: str) -> dict[int, Address]:
        return self._addresses.get(name) or self._addresses.get(SHARED, {})

    def arguments(self, node_id: int) -> list[str]:
        """Those of the command line of one node."""
        arguments = []
        for name, addresses in self._addresses.items():
            if node_id in addresses:
                arguments += [f"--{name}", str(addresses[node_id].port)]
        for name in ("registry", "console") if arguments else ():
            if known := self._of(name):
                nodes = ",".join(f"{other}@{address_text(*address)}" for other, address in known.items())
                arguments += [f"--{name}-nodes", nodes]
        return arguments + (["--console-remote"] if self._is_console_remote else [])

    def addresses(self) -> dict[str, str]:
        """Name -> URLs, for the ready file."""
        return {
            row.name: ",".join(f"{self._scheme}://{address_text(*address)}{row.home}" for address in addresses.values())
            for row in SERVICES
            if (addresses := self._of(row.name))
        }
