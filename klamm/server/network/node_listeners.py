"""Opens a node's listeners at startup, and applies dynamic changes of `listeners` while the broker runs."""

from __future__ import annotations

import asyncio
import itertools
import logging
from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING, Final

from klamm.kproto import apis
from klamm.kproto.request import LOCALHOST
from klamm.log.disk.disk import RealDisk
from klamm.metadata.image.cluster import Endpoint
from klamm.metadata.image.image import BROKER_RESOURCE
from klamm.runtime.network import check_port
from klamm.runtime.steps import Scope
from klamm.runtime.tasks import spawn
from klamm.server.config.listeners import LISTENERS, PLAINTEXT, PROTOCOL_MAP, SECURITY_PROTOCOLS, parse_listeners
from klamm.server.config.listeners import Endpoint as ConfiguredEndpoint
from klamm.server.config.node_settings import has_other_machines, names_a_machine
from klamm.server.config.sources.client_listener import advertised_host
from klamm.server.config.values import ConfigError
from klamm.server.network.address_hint import AddressHint
from klamm.server.network.dispatch import Dispatcher
from klamm.server.network.listener import Listener, ListenerLimits, RequestServer
from klamm.server.network.memory import RequestMemory
from klamm.server.network.request_counts import is_service
from klamm.server.quotas.connection_limits import connection_limits
from klamm.server.quotas.connection_quotas import ConnectionQuotas
from klamm.server.security.outgoing import follow_stores
from klamm.system.addresses import CURRENT, address_text, port_chosen_by
from klamm.system.tcp import ExactHost

if TYPE_CHECKING:
    from klamm.metadata.image.image import MetadataImage
    from klamm.runtime.network import Network
    from klamm.server.broker import Broker
    from klamm.server.config.layers import Layers
    from klamm.server.network.auto_advertise import ReachedAddresses
    from klamm.server.network.connection import Connection
    from klamm.server.network.request_log import BrokerRecorder
    from klamm.server.security.guarded_listener import ListenerGuard

log = logging.getLogger(__name__)

REQUEST_MEMORY_BYTES: Final = 512 * 1024 * 1024
"""The memory limit for all large requests together, if `queued.max.request.bytes` is not set."""


class NodeListeners:
    """All client and controller listeners of a node.

    The callback `read_done` is called each time the requests from one socket read have been served.
    """

    def __init__(self, broker: Broker, network: Network, read_done: Callable[[], None]) -> None:
        config = broker.config
        self._broker, self._network, self._read_done = broker, network, read_done
        self._memory = RequestMemory(
            max(config.long("queued.max.request.bytes"), 0) or REQUEST_MEMORY_BYTES,
            broker.clock,
            config.int("socket.request.max.bytes"),
        )
        self._limits = ListenerLimits(config.int("socket.request.max.bytes"), config.long("connections.max.idle.ms"))
        names = [endpoint.name for endpoint in config.listeners.broker + config.listeners.controller]
        limits = connection_limits(broker.settings, broker.metadata.image, names)
        self._quotas, self._controller_quotas = (
            ConnectionQuotas(
                broker.clock,
                limits if kind == apis.BROKER else limits._replace(address_rates={}),
                inter_broker=config.listeners.inter_broker,
                window_count=config.int("quota.window.num"),
                window_ms=config.int("quota.window.size.seconds") * 1000,
            )
            for kind in (apis.BROKER, apis.CONTROLLER)
        )
        self._steps = Scope(broker.runtime.steps)
        self._reached: ReachedAddresses | None = None
        self._controllers: list[Listener] = []
        self._brokers: dict[ConfiguredEndpoint, Listener] = {}
        self.connection_ids = itertools.count(1)
        self._controller_connection_ids = itertools.count(-2, -1)
        """A controller's ids are negative, so that no client has the same. -1 is for requests without a socket."""
        self._guards: dict[str, ListenerGuard | None] = {}
        self._checked_guards: dict[ConfiguredEndpoint, tuple[Mapping[str, str], ListenerGuard]] = {}
        """The guards that the checks have created, each with the settings that it was created from."""
        self._is_admitting = False
        self._changing: asyncio.Task[None] | None = None
        self._configured: tuple[ConfiguredEndpoint, ...] = config.listeners.broker
        self._outdated: dict[str, ConfiguredEndpoint | None] | None = None
        """The entries of the dynamic `listeners` setting that are ignored because they predate this startup.

        The static configuration applies to these listeners instead, until their entry changes. The key is the listener
        name. A value of None means that the dynamic setting has no entry for that listener.
        """
        self.recorder: BrokerRecorder | None = None
        """The request log of the client listeners. Only a broker with controls has one."""
        follow_stores(broker)

    def _new(self, endpoint: ConfiguredEndpoint, kind: int) -> Listener:
        is_for_clients = kind == apis.BROKER
        reached, hint = CURRENT.locators.get(endpoint.name), AddressHint(self._broker) if is_for_clients else None
        if self._broker.config.listeners.is_open_to_all(endpoint):
            from klamm.server.network.auto_advertise import ReachedAddresses, port_mapping_sources

            reached = self._reached = self._reached or ReachedAddresses(
                self._broker.node_id, port_mapping_sources(RealDisk())
            )
        server: RequestServer = Dispatcher(self._broker, endpoint.name, kind, self._steps, reached, hint)
        guard = None
        if endpoint.security_protocol != PLAINTEXT:
            guard = self._guard(endpoint, self._broker.setting_texts())
            server = guard.around(server)
        self._guards[endpoint.name] = guard
        listener = Listener(
            server,
            self._network,
            self._broker.clock,
            self._memory,
            self._limits,
            self._read_done,
            self._quotas if is_for_clients else self._controller_quotas,
            tls=None if guard is None or guard.tls is None else guard.tls.context,
        )
        listener.on_rejection = self._broker.request_counts.rejected
        listener.ids = self.connection_ids if is_for_clients else self._controller_connection_ids
        if is_for_clients and self.recorder is not None:
            listener.new_connection = self.recorder.new_connection
        return listener

    def _guard(self, endpoint: ConfiguredEndpoint, texts: Mapping[str, str]) -> ListenerGuard:
        """Create a listener's guard, or take the one that a check has created from the same settings."""
        from klamm.server.security.guarded_listener import guard_of

        checked = self._checked_guards.pop(endpoint, None)
        if checked is not None:
            checked_texts, guard = checked
            if checked_texts == texts:
                return guard
        return guard_of(self._broker, endpoint, texts)

    def _host_to_bind(self, endpoint: ConfiguredEndpoint) -> str:
        """Return the host to bind for a listener.

        If an IPv4 and an IPv6 listener share a port, each is restricted to its exact host, so that it does not bind the
        other's address.
        """
        ports = [each.port for each in (*self._configured, *self._broker.config.listeners.controller)]
        return ExactHost(endpoint.host) if endpoint.port and ports.count(endpoint.port) > 1 else endpoint.host

    # -- inspection --

    def connections(self) -> list[tuple[str, Connection]]:
        """Return the connections of clients and other brokers, each with its listener's name."""
        return [(listener.name, each) for listener in self._brokers.values() for each in listener.connections]

    def end_throttling(self) -> None:
        """Resume the connections and listeners that have exceeded a quota, and forget the connection rates."""
        self._quotas.clear_usage()
        self._controller_quotas.clear_usage()
        for listener in self.all:
            for connection in listener.connections:
                connection.unmute()

    def disconnect_nodes(self) -> None:
        """Close the connections from other nodes. The dispatchers refuse new ones while the node is isolated."""
        for listener in self.all:
            for connection in listener.connections:
                client_ids = [header.context.client_id for header in connection.known_headers.values()]
                if listener in self._controllers or any(map(is_service, client_ids)):
                    connection.abort()

    @property
    def all(self) -> list[Listener]:
        """The open listeners."""
        return [*self._controllers, *self._brokers.values()]

    @property
    def guards(self) -> dict[str, ListenerGuard | None]:
        """The TLS and SASL state of each open listener by name, or None for a PLAINTEXT listener."""
        return {listener.name: self._guards[listener.name] for listener in self.all}

    # -- startup --

    def _to_open(self) -> list[ConfiguredEndpoint]:
        configured = self._broker.config.listeners
        return [*(each for each in configured.controller if not self._would_bypass_security(each)), *configured.broker]

    def check_controller_security(self, *, has_all_metadata: bool) -> None:
        """Raise ConfigError if a controller listener has invalid TLS or SASL settings.

        Call this before the quorum starts.
        """
        metadata, controllers = self._broker.metadata, self._broker.config.listeners.controller
        if secured := _secured(each for each in self._to_open() if each in controllers):
            # The end of the log counts too, because a dynamic key store may have replaced a missing static one.
            self._check_guards(secured, metadata.image if has_all_metadata else metadata.latest_image())

    def check_broker_security(self) -> None:
        """Raise ConfigError if a broker listener has invalid TLS or SASL settings.

        The node must have the complete metadata, because dynamic settings can replace invalid static ones.
        """
        if secured := _secured(self._broker.config.listeners.broker):
            self._check_guards(secured, self._broker.metadata.image)

    def _check_guards(self, endpoints: list[ConfiguredEndpoint], image: MetadataImage) -> None:
        texts = self._broker.settings.texts(image)
        self._checked_guards |= {each: (texts, self._guard(each, texts)) for each in endpoints}

    async def check_ports(self) -> None:
        """Raise OSError if a listener could not be opened."""
        for endpoint in self._to_open():
            with port_chosen_by(self._port_option(endpoint)):
                await check_port(self._network, self._host_to_bind(endpoint), endpoint.port)

    async def open_for_controllers(self, *, with_fixed_ports: bool) -> dict[str, int]:
        """Open some of the controller listeners, and return their ports by listener name. Raises OSError.

        The node calls this twice. The first call has `with_fixed_ports` false, and opens the listeners that are
        configured with port 0, before the quorum starts. The second call opens the listeners that have a fixed port.
        Connections to the first group wait until the second call.
        """
        ports = {}
        for listener in self._controllers:
            listener.resume()
        for endpoint in self._broker.config.listeners.controller:
            if with_fixed_ports is (endpoint.port != 0) and not self._would_bypass_security(endpoint):
                listener = self._new(endpoint, apis.CONTROLLER)
                self._controllers.append(listener)
                ports[endpoint.name] = await self._start_for_controllers(listener, endpoint)
                if not with_fixed_ports:
                    listener.pause()
                self._log_port(endpoint, ports[endpoint.name])
        return ports

    async def _start_for_controllers(self, listener: Listener, endpoint: ConfiguredEndpoint) -> int:
        """Start a controller listener.

        If its configured port is 0, reuse the port from the node's last run if that port is free, because other nodes
        still know that port.
        """
        host = self._host_to_bind(endpoint)
        if not endpoint.port and (last := self._broker.metadata.voter_ports.get(endpoint.name)):
            try:
                return await listener.start(host, last)
            except OSError:
                if len(self._broker.metadata.image.cluster.brokers) > 1:
                    log.warning("other nodes may not find this controller: port %d of the last start is in use", last)
        with port_chosen_by(self._port_option(endpoint)):
            return await listener.start(host, endpoint.port)

    def _port_option(self, endpoint: ConfiguredEndpoint) -> str:
        if endpoint in self._broker.config.listeners.broker[:1]:
            return "--port"
        return f"the {endpoint.name} entry of the setting listeners"

    def _would_bypass_security(self, endpoint: ConfiguredEndpoint) -> bool:
        """Return whether opening `endpoint` would let clients bypass the TLS or SASL of another listener.

        This can only be the case for the controller listener that klamm adds automatically to a single node.
        """
        config = self._broker.config
        is_added = config.has_added_listener and endpoint == config.listeners.controller[-1]
        return is_added and not endpoint.security_protocol.startswith("SASL_") and self._is_protected

    @property
    def _is_protected(self) -> bool:
        return any(each.security_protocol != PLAINTEXT for each in self._broker.config.listeners.broker)

    def _log_port(self, endpoint: ConfiguredEndpoint, port: int) -> None:
        """Log the listener's port if any listener is secured, because the user then needs to know all open ports."""
        if self._is_protected:
            address = address_text(endpoint.host or "0.0.0.0", port)
            log.info("listener %s: %s with %s", endpoint.name, address, endpoint.security_protocol)

    async def bind_for_clients(self) -> list[Endpoint]:
        """Bind all listeners for clients. Returns the endpoints to register. Raises OSError."""
        configured = self._broker.config.listeners
        advertised = {endpoint.name: endpoint for endpoint in configured.advertised_broker}
        opened = []
        for endpoint in configured.broker:
            listener = self._brokers[endpoint] = self._new(endpoint, apis.BROKER)
            with port_chosen_by(self._port_option(endpoint)):
                port = await listener.start(self._host_to_bind(endpoint), endpoint.port, is_serving=False)
            self._log_port(endpoint, port)
            registered = _registered(advertised.get(endpoint.name, endpoint), endpoint, port)
            if configured.is_open_to_all(endpoint) and self._may_serve_other_machines():
                registered = registered._replace(host=await self.machine_name())
                if endpoint.name == configured.inter_broker:
                    log.info(
                        "other brokers reach this one at %s:%d; KAFKA_ADVERTISED_LISTENERS sets another address",
                        *(registered.host, registered.port),
                    )
            opened.append(registered)
        return opened

    def _may_serve_other_machines(self) -> bool:
        """Return whether to register this machine's name instead of localhost.

        If this node is the only voter and runs in a container, it keeps localhost, because the container's host reaches
        the mapped port at localhost.
        """
        config = self._broker.config
        if has_other_machines(config):
            return True
        if not names_a_machine(config):
            return False
        from klamm.server.network.auto_advertise import port_mapping_sources

        return not self._broker.metadata.is_alone or port_mapping_sources(RealDisk()) is None

    async def machine_name(self) -> str:
        """Return the host to register for a listener that binds all interfaces.

        If this machine's name does not resolve locally, it is used only if the settings name other machines, because
        those machines may be able to resolve it.
        """
        from klamm.system.machine_name import machine_name, resolvable_machine_name

        find = machine_name if has_other_machines(self._broker.config) else resolvable_machine_name
        return await self._broker.runtime.in_thread(find, "names", may_hang=True) or LOCALHOST

    async def admit_clients(self) -> None:
        """Accept clients. Raises OSError."""
        for endpoint, listener in self._brokers.items():
            with port_chosen_by(self._port_option(endpoint)):
                await listener.admit()
        self._is_admitting = True

    # -- while the broker runs --

    def reconfigure(self, image: MetadataImage) -> None:
        """Apply this broker's dynamic `listeners` setting and connection limits."""
        if not self._is_admitting:
            return
        broker = self._broker
        layers = broker.settings.layers(image, BROKER_RESOURCE, "")
        configured = broker.config.listeners
        entries = layers.broker_value(LISTENERS)
        assert isinstance(entries, tuple)
        try:
            endpoints = parse_listeners(LISTENERS, entries, self._protocols(layers))
        except ConfigError as error:
            log.error("cannot apply the new listeners: %s", error)
        else:
            self._configured = self._current([e for e in endpoints if e.name not in configured.controller_names])
        self._quotas.reconfigure(connection_limits(broker.settings, image, [each.name for each in self._configured]))
        if set(self._configured) != set(self._brokers) and self._changing is None:
            self._changing = spawn(self._change(), "apply the new listeners", self._change_failed)

    def _change_failed(self, error: Exception) -> None:
        """Handle a failure to apply new listeners, so that the next config change tries again."""
        self._changing = None

    def _protocols(self, layers: Layers) -> Mapping[str, str]:
        """Return the security protocols by listener name, including dynamic changes. Raises ConfigError."""
        config = self._broker.config
        text = layers.dynamic_broker.get(PROTOCOL_MAP)
        if text is None:
            return config.listeners.security_protocols
        return config.changed(layers.dynamic_default, layers.dynamic_broker).listeners.security_protocols

    def _current(self, stored: list[ConfiguredEndpoint]) -> tuple[ConfiguredEndpoint, ...]:
        """Return the listeners to serve, given the `stored` value of the dynamic `listeners` setting.

        As in Kafka, a value that was stored before this startup does not change the address of a statically configured
        listener. Such a value also does not close the first listener or the inter-broker listener, because startup has
        already announced them.
        """
        listeners = self._broker.config.listeners
        static = {each.name: each for each in listeners.broker}
        by_name = {each.name: each for each in stored}
        if self._outdated is None:
            needed = by_name.keys() | {listeners.broker[0].name, listeners.inter_broker}
            self._outdated = {name: by_name.get(name) for name in static if name in needed}
            for name, entry in self._outdated.items():
                if entry != static[name]:
                    log.warning("listening on %s, although the dynamic setting `listeners` differs", static[name])
        self._outdated = {name: entry for name, entry in self._outdated.items() if by_name.get(name) == entry}
        return tuple((by_name | {name: static[name] for name in self._outdated}).values())

    async def _change(self) -> None:
        """Close removed listeners and then open new ones, until the open listeners match the settings."""
        failed: set[ConfiguredEndpoint] = set()
        while changes := (set(self._configured) ^ set(self._brokers)) - failed:
            endpoint = min(changes, key=lambda each: each not in self._brokers)
            listener = self._brokers.pop(endpoint, None)
            if listener is not None:
                log.info("closing listener %s", endpoint)
                await listener.close()
                continue
            try:
                listener = self._new(endpoint, apis.BROKER)
                port = await listener.start(self._host_to_bind(endpoint), endpoint.port)
            except (OSError, ConfigError) as error:
                log.error("cannot open listener %s: %s", endpoint, error)
                failed.add(endpoint)
                continue
            self._brokers[endpoint] = listener
            log.info("opened listener %s on port %d", endpoint, port)
        self._changing = None

    async def close(self) -> None:
        """Close all connections and abort their requests.

        No request may outlive this call, because the logs are closed next and another node may then open them.
        """
        self._steps.close()
        if self._changing is not None:
            self._changing.cancel()
        for listener in self.all:
            await listener.close()
        self._controllers.clear()
        self._brokers.clear()


def _secured(endpoints: Iterable[ConfiguredEndpoint]) -> list[ConfiguredEndpoint]:
    return [each for each in endpoints if each.security_protocol != PLAINTEXT]


def _registered(advertised: ConfiguredEndpoint, bound: ConfiguredEndpoint, port: int) -> Endpoint:
    """Return the endpoint to register for a listener. If the advertised port is 0, the bound `port` is used."""
    host = advertised_host(advertised.host, bound.host)
    return Endpoint(advertised.name, host, advertised.port or port, SECURITY_PROTOCOLS[advertised.security_protocol])
