"""`--advertise-localhost`: lets clients on this machine use a broker that advertises an address such as `kafka:9092`.

The broker keeps its settings, and registers that address. So other brokers, setup services and health checks go on
using it. Only a client that connects to a published port gets other addresses: for each broker, localhost and the port
at which that broker publishes the same listener. The node applies this wherever it tells a client an address.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from klamm.kproto.request import LOCALHOST, LOOPBACK, Locator
from klamm.server.config.sources.client_listener import advertised_host
from klamm.system.addresses import CURRENT
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    import asyncio

    from klamm.server.config.broker_config import BrokerConfig
    from klamm.testcontainers.container import Container


class RegisteredAddress(NamedTuple):
    node_id: int
    listener_name: str
    host: str
    port: int


def serve_host_clients(container: Container, config: BrokerConfig) -> None:
    """Prepare the published listeners of a node that is about to start. This must run on the node's thread."""
    listeners = config.listeners
    advertised = {each.name: each for each in listeners.advertised_broker}
    published: dict[RegisteredAddress, int] = {}
    locators = {}
    for bound in listeners.broker:
        numbers = container.ports.on_host(bound.port) if bound.port else []
        # Without an advertised address, a listener already tells each client the address to which it connected.
        if not numbers or listeners.is_open_to_all(bound):
            continue
        own = advertised.get(bound.name, bound)
        if own.host in LOOPBACK:  # it is meant for this machine, so a wrong port must fail as it does with Docker
            continue
        host = advertised_host(own.host, bound.host)
        published[RegisteredAddress(config.node_id, bound.name, host, own.port or bound.port)] = numbers[0]
        container.ports.separate(bound.port)
        locators[bound.name] = _PublishedListener(container, bound.name, numbers)
    CURRENT.locators = locators
    if published:  # a Schema Registry's node shares Redpanda's container, and must not replace that broker's ports
        container.localhost_ports = published


class _PublishedListener(NamedTuple):
    """The `Locators` of a listener, and the `Locator` of its clients on this machine."""

    container: Container
    name: str
    numbers: list[int]
    """The listener's ports on this machine."""

    def of(self, transport: asyncio.BaseTransport | None) -> Locator | None:
        local = None if transport is None else transport.get_extra_info("sockname")
        return self if local and local[1] in self.numbers else None

    def locate(self, node_id: int, host: str, port: int) -> tuple[str, int]:
        address = RegisteredAddress(node_id, self.name, host, port)
        owners = [each for each in list(self.container.host.containers.values()) if address in each.localhost_ports]
        owner = max(owners, key=self._closeness, default=None)
        number = None if owner is None else owner.localhost_ports.get(address)  # its node may have restarted
        return (host, port) if number is None else (LOCALHOST, number)

    def _closeness(self, other: Container) -> tuple[bool, bool, bool]:
        """Rank the containers that have the same address, as the brokers of two projects often do.

        A stopped broker counts too, because the cluster lists it until it is fenced.
        """
        shares_network = not set(self.container.networks).isdisjoint(list(other.networks))
        return other is self.container, shares_network, other.is_up
