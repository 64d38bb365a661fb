"""Creates a node's HTTP services, and the ports that serve them.

A service is imported only if it is enabled. To add one, implement `HttpService`, and add a row to `SERVICES` and a
field to `ClusterSpec`.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Final

from klamm.launch.service_ports import first_ports
from klamm.launch.spec import SHARED
from klamm.server.config.values import ConfigError
from klamm.system.addresses import Address, parse_voters
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.http.cors import OriginPolicy
    from klamm.launch.plan import NodePlan
    from klamm.runtime.network import Network
    from klamm.server.broker import Broker
    from klamm.server.config.broker_config import BrokerConfig
    from klamm.server.http_services import HttpPort, HttpService
    from klamm.server.security.http_access import HttpAccess
    from klamm.server.service import Service


class ServiceContext(NamedTuple):
    """The dependencies from which a service is built.

    `services` has the enabled services that come earlier in `SERVICES`, by name.
    """

    broker: Broker
    network: Network
    services: Mapping[str, HttpService]
    registries: Mapping[int, Address]
    """The addresses of the cluster's Schema Registries, by broker id."""
    consoles: Mapping[int, Address]
    is_console_remote: bool
    access: HttpAccess | None
    sites: OriginPolicy
    environ: Mapping[str, str]

    @property
    def own_headers(self) -> Mapping[str, str]:
        """The headers with which this node authenticates to other nodes' services."""
        return {} if self.access is None else self.access.own_headers


class ServiceRow(NamedTuple):
    """One HTTP service.

    `name` is the service's field in `ClusterSpec`, and also its key in the ready file. `home` is the path part of its
    URL.
    """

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
"""All HTTP services. On the shared port, a request goes to the first service that serves its path."""


class HttpServices:
    """The HTTP services of one node. Raises ConfigError if the node's configuration does not allow them."""

    def __init__(self, config: BrokerConfig, plan: NodePlan) -> None:
        self._plan, peers = plan, plan.service_peers
        self._ports = first_ports(plan.services, [listener.port for listener in config.listeners.broker])
        if not config.is_broker:
            name, port = next(iter(self._ports.items()))
            raise ConfigError(f"--{name}", port, "a node that is a broker; this one is a controller")
        self._host = config.listeners.broker[0].host
        self._registries, self._consoles = (
            parse_voters(list(peers.get(name) or peers.get(SHARED, ()))) or {} for name in ("registry", "console")
        )
        self._opened: dict[str, HttpPort] = {}
        self.running: dict[str, HttpService] = {}

    def new(self, broker: Broker, network: Network) -> list[Service]:
        from klamm.http.cors import OriginPolicy
        from klamm.server.http_services import HttpPort

        plan, services = self._plan, self.running
        access, to_peers = _protected(broker, network, plan.environ)
        sites = OriginPolicy(plan.http_origins, plan.http_hosts)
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
            ports.append(
                HttpPort(broker, network, address, [services[each] for each in names], sites, access, f"--{name}")
            )
            self._opened.update(dict.fromkeys(names, ports[-1]))
        broker.registry_port = self._opened.get("registry")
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

        encrypted = TlsNetwork(broker.config, listener.name, broker.clock)
        encrypted.current.follow(broker, broker.config.of_listener(listener.name))
        network = broker.runtime.watched(encrypted)
    return access, network
