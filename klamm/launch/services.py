"""Creates a node's HTTP services and assigns their ports. Each service has its own port or shares the `--http` port.

A service is imported only if it is enabled. To add one, implement `HttpService`, and add a row to `SERVICES` and a
field to `ClusterSpec`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from typing import TYPE_CHECKING, Final

from klamm.launch.spec import SERVICE_PORTS, SHARED
from klamm.server.config.addresses import Address, address_text, parse_voters
from klamm.server.config.sources.client_listener import advertised_host
from klamm.server.config.values import ConfigError
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.http.cors import Sites
    from klamm.launch.plan import NodePlan
    from klamm.launch.ports import Ports
    from klamm.runtime.network import Network
    from klamm.server.broker import Broker
    from klamm.server.config.broker_config import BrokerConfig
    from klamm.server.http_services import HttpPort, HttpService
    from klamm.server.security.http_access import HttpAccess
    from klamm.server.service import Service


class ServiceContext(NamedTuple):
    """The dependencies from which a service is built. `services` has the enabled services of earlier rows, by name."""

    broker: Broker
    network: Network
    services: Mapping[str, HttpService]
    registries: Mapping[int, Address]
    """The addresses of the cluster's Schema Registries, by broker id."""
    consoles: Mapping[int, Address]
    is_console_remote: bool
    access: HttpAccess | None
    sites: Sites
    environ: Mapping[str, str]

    @property
    def own_headers(self) -> Mapping[str, str]:
        """The headers with which this node authenticates to other nodes' services."""
        return {} if self.access is None else self.access.own_headers


class ServiceRow(NamedTuple):
    """One HTTP service. `name` is its `ClusterSpec` field and its key in the ready file; `home` is its URL's path."""

    name: str
    new: Callable[[ServiceContext], HttpService]
    home: str = ""


def _new_registry(context: ServiceContext) -> HttpService:
    from klamm.registry.service import RegistryService

    return RegistryService(context.broker, context.network, context.registries, context.own_headers)


def _new_rest(context: ServiceContext) -> HttpService:
    from klamm.rest.service import RestService

    registry = context.services.get("registry")
    return RestService(context.broker, context.network, None if registry is None else registry.respond)


def _new_metrics(context: ServiceContext) -> HttpService:
    from klamm.metrics.service import MetricsService

    return MetricsService(context.broker, context.services)


def _new_console(context: ServiceContext) -> HttpService:
    from klamm.console.service import PASSWORD_VARIABLE, ConsoleService

    return ConsoleService(
        context.broker,
        context.network,
        context.services.get("registry"),
        context.consoles,
        sites=context.sites,
        is_remote=context.is_console_remote,
        password=context.environ.get(PASSWORD_VARIABLE, ""),
        asks_users=context.access is not None and context.access.asks_users,
        own_headers=context.own_headers,
    )


SERVICES: Final = (
    ServiceRow("registry", _new_registry),
    ServiceRow("rest", _new_rest),
    ServiceRow("metrics", _new_metrics, "/metrics"),
    ServiceRow("console", _new_console, "/console/"),
)
"""All services. On the shared port, a request goes to the first one that serves its path."""


class HttpServices:
    """The HTTP services of one node. Raises ConfigError if the node's configuration does not allow them."""

    def __init__(self, config: BrokerConfig, plan: NodePlan) -> None:
        self._plan, peers = plan, plan.service_peers
        self._ports = first_ports(plan.services, [listener.port for listener in config.listeners.broker])
        if "broker" not in config.roles:
            name, port = next(iter(self._ports.items()))
            raise ConfigError(f"--{name}", port, "a node that is a broker; this one is a controller")
        self._host = config.listeners.broker[0].host
        self._registries, self._consoles = (
            parse_voters(list(peers.get(name) or peers.get(SHARED, ()))) or {} for name in ("registry", "console")
        )
        self._opened: dict[str, HttpPort] = {}
        self.running: dict[str, HttpService] = {}

    def new(self, broker: Broker, network: Network) -> list[Service]:
        from klamm.http.cors import Sites
        from klamm.server.http_services import HttpPort

        plan, services = self._plan, self.running
        access, to_peers = _protected(broker, network, plan.environ)
        sites = Sites(plan.http_origins, plan.http_hosts)
        context = ServiceContext(
            broker, to_peers, {}, self._registries, self._consoles, plan.console_remote, access, sites, plan.environ
        )
        for row in SERVICES:
            if row.name in self._ports or SHARED in self._ports:
                services[row.name] = row.new(context._replace(services=dict(services)))
        ports = []
        for name, port in self._ports.items():
            names = [each for each in services if each not in self._ports] if name == SHARED else [name]
            address = Address(self._host, port)
            ports.append(HttpPort(broker, network, address, [services[each] for each in names], sites, access))
            self._opened.update(dict.fromkeys(names, ports[-1]))
        return [*services.values(), *ports]

    def urls(self) -> dict[str, str]:
        """Return the URL of each service, by name. Call it once the node is serving."""
        return {row.name: self._opened[row.name].url + row.home for row in SERVICES if row.name in self._opened}


def _protected(broker: Broker, network: Network, environ: Mapping[str, str]) -> tuple[HttpAccess | None, Network]:
    """Return the access control for a broker's services, if any, and the network for requests to its peers.

    Raises ConfigError.
    """
    from klamm.server.http_services import http_listener
    from klamm.server.security.node_secret import secret_from
    from klamm.server.security.permissions import authorizer_of

    listener = http_listener(broker.config)
    if listener.security_protocol == "PLAINTEXT" and authorizer_of(broker) is None:
        return None, network
    from klamm.server.security.http_access import HttpAccess

    access = HttpAccess(broker, secret_from(environ))
    if access.tls is not None:
        from klamm.server.security.outgoing import TlsNetwork

        network = TlsNetwork(broker.config, listener.name, broker.clock)
        network.current.follow(broker, broker.config.of_listener(listener.name))
    return access, network


# -- ports --


def plan_services(
    requested: Mapping[str, int | bool], brokers: Mapping[int, Address], other_ports: Collection[int], ports: Ports
) -> tuple[dict[int, dict[str, int]], dict[str, list[str]]]:
    """Choose the port of each service on each broker. Raises ConfigError or OSError.

    `brokers` has the brokers' client addresses. Returns the ports by broker id, and the `id@host:port` lists by
    service.
    """
    first = first_ports(requested, [*(address.port for address in brokers.values()), *other_ports], len(brokers))
    by_broker = {
        node_id: {name: ports.take(address.host, port and port + index) for name, port in first.items()}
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
    """Return the first port from `port` on that begins a run of `brokers` free ports."""
    while any(each in taken for each in range(port, port + brokers)):
        port += 1
    return port
