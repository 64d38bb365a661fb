"""Parses and checks the listeners of a node: bound and advertised addresses, for brokers, controllers and clients.

The checks are Kafka's. Hosts are not resolved. Listener names are in upper case, as in Kafka.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Final, Protocol

from klamm.server.config.keys import Value
from klamm.server.config.values import REQUIREMENT, ConfigError, split_list
from klamm.system.addresses import PORT_MAX, address_text, parse_voters
from klamm.tuples import NamedTuple

_ENDPOINT: Final = r"(.*)://\[?([0-9a-zA-Z\-%._:]*)\]?:([0-9]+)"
_NON_ROUTABLE: Final = "0.0.0.0"
ANY_HOST: Final = frozenset({"", _NON_ROUTABLE, "::"})
"""The host values that mean "all interfaces". They can be bound, but clients cannot connect to them."""

LISTENERS: Final = "listeners"
ADVERTISED: Final = "advertised.listeners"
PROTOCOL_MAP: Final = "listener.security.protocol.map"
CONTROLLER_NAMES: Final = "controller.listener.names"

PLAINTEXT: Final = "PLAINTEXT"
SECURITY_PROTOCOLS: Final[dict[str, int]] = {"PLAINTEXT": 0, "SSL": 1, "SASL_PLAINTEXT": 2, "SASL_SSL": 3}
"""Kafka's security protocols and their numbers on the wire."""
PROTECTED: Final = SECURITY_PROTOCOLS.keys() - {PLAINTEXT}
"""The security protocols that use TLS or SASL."""


class Endpoint(NamedTuple):
    """A listener's address.

    An empty `host` means all interfaces in a bound address, and this machine's name in an advertised address.
    """

    name: str
    host: str
    port: int
    security_protocol: str

    def __str__(self) -> str:
        return f"{self.name}://{address_text(self.host, self.port)}"


class Listeners(NamedTuple):
    """The listeners of a node, by role.

    - `broker` and `controller` are the bound addresses.
    - `inter_broker` names the listener for requests between brokers.
    - `inter_broker_is_named` is true if inter.broker.listener.name selected that listener.
    - `security_protocols` maps listener names to protocols.
    - `with_entry` holds the names of the listeners that appear in advertised.listeners.
    """

    broker: tuple[Endpoint, ...]
    controller: tuple[Endpoint, ...]
    advertised_broker: tuple[Endpoint, ...]
    advertised_controller: tuple[Endpoint, ...]
    controller_names: tuple[str, ...]
    inter_broker: str
    inter_broker_is_named: bool
    security_protocols: Mapping[str, str]
    with_entry: frozenset[str] = frozenset()

    def is_open_to_all(self, bound: Endpoint) -> bool:
        """Return whether a listener is bound to all interfaces and no setting gives an address to advertise for it."""
        has_voter_address = any(e.name == bound.name and e.host not in ANY_HOST for e in self.advertised_controller)
        return bound.host in ANY_HOST and bound.name not in self.with_entry and not has_voter_address

    @property
    def inter_broker_security_protocol(self) -> str:
        # Without inter.broker.listener.name, the name of the listener is that of its protocol.
        return self.security_protocols.get(self.inter_broker, self.inter_broker)


class Settings(Protocol):
    """The methods of `BrokerConfig` used here."""

    def get(self, name: str) -> Value | None: ...
    def is_set(self, name: str) -> bool: ...
    def strings(self, name: str) -> tuple[str, ...]: ...


def resolve_listeners(settings: Settings) -> Listeners:
    """Parse the listeners of a node. Raises ConfigError for invalid or contradictory settings."""
    names = tuple(name.upper() for name in settings.strings(CONTROLLER_NAMES))
    protocols = _security_protocols(settings, names)
    listening = parse_listeners(LISTENERS, settings.strings(LISTENERS), protocols)
    _check_ports(listening)
    # A listener on all interfaces is advertised with the name of this machine.
    advertised = tuple(e._replace(host="") if e.host in (_NON_ROUTABLE, "::") else e for e in listening)
    with_entry: frozenset[str] = frozenset()
    if settings.get(ADVERTISED) is not None:
        advertised = parse_listeners(ADVERTISED, settings.strings(ADVERTISED), protocols)
        with_entry = frozenset(endpoint.name for endpoint in advertised)
    controller = tuple(endpoint for endpoint in listening if endpoint.name in names)
    return Listeners(
        broker=tuple(endpoint for endpoint in listening if endpoint.name not in names),
        controller=controller,
        advertised_broker=tuple(endpoint for endpoint in advertised if endpoint.name not in names),
        advertised_controller=_advertised_controllers(settings, names, controller, advertised),
        controller_names=names,
        inter_broker=_inter_broker(settings, protocols),
        inter_broker_is_named=settings.get("inter.broker.listener.name") is not None,
        security_protocols=protocols,
        with_entry=with_entry,
    )


def parse_listeners(key: str, entries: Sequence[str], protocols: Mapping[str, str]) -> tuple[Endpoint, ...]:
    """Parse the `NAME://host:port` entries of the setting `key`.

    Raises ConfigError if an entry is invalid or a listener name is duplicated.
    """
    endpoints = []
    for entry in entries:
        match = re.fullmatch(_ENDPOINT, entry)
        if match is None or not match[1].strip() or int(match[3]) > PORT_MAX:
            sent = _not_created(entries, f"Unable to parse {entry} to a broker endpoint")
            if ":" not in entry:
                sent = f"Unable to parse a listener name from {entry}"
            raise ConfigError(key, entry, "entries of the form NAME://host:port", sent=sent)
        name = match[1].upper()
        if name not in protocols:
            sent = _not_created(entries, f"No security protocol defined for listener {name}")
            raise ConfigError(key, entry, f"only listeners with a security protocol in {PROTOCOL_MAP}", sent=sent)
        endpoints.append(Endpoint(name, match[2], int(match[3]), protocols[name]))
    if len({endpoint.name for endpoint in endpoints}) != len(endpoints):
        sent = _not_created(entries, f"Each listener must have a different name, listeners: [{', '.join(entries)}]")
        raise ConfigError(key, ",".join(entries), "a different name for each listener", sent=sent)
    return tuple(endpoints)


def split_protocol_map(text: str) -> dict[str, str]:
    """Return the protocols in listener.security.protocol.map by listener name, in upper case and not validated."""
    pairs = (entry.upper().rpartition(":") for entry in split_list(text) if entry)
    return {name.strip(): protocol.strip() for name, _, protocol in pairs}


def _not_created(entries: Sequence[str], reason: str) -> str:
    """Return Kafka's error message for invalid listeners."""
    return f"Error creating broker listeners from '[{', '.join(entries)}]': {reason}"


def _security_protocols(settings: Settings, controller_names: Sequence[str]) -> dict[str, str]:
    text = str(settings.get(PROTOCOL_MAP) or "")
    protocols: dict[str, str] = {}
    # Skip empty entries: Kafka allows trailing commas, and `single_node` may append an entry after them.
    for pair in filter(None, split_list(text)):
        name, colon, protocol = (part.strip() for part in pair.rpartition(":"))
        if not colon or not name or protocol.upper() not in SECURITY_PROTOCOLS:
            options = ", ".join(SECURITY_PROTOCOLS)
            sent = f"Invalid security protocol `{protocol}` defined in {PROTOCOL_MAP}" if colon else ""
            raise ConfigError(PROTOCOL_MAP, pair, f"pairs of the form NAME:PROTOCOL, with one of {options}", sent=sent)
        protocols[name.upper()] = protocol.upper()
    if not settings.is_set(PROTOCOL_MAP):
        # Controller listeners default to PLAINTEXT if no listener uses another security protocol (KIP-978).
        names = {entry.partition(":")[0].upper() for entry in settings.strings(LISTENERS)} | set(controller_names)
        if not names & PROTECTED:
            protocols |= dict.fromkeys(controller_names, "PLAINTEXT")
    return protocols


def _inter_broker(settings: Settings, protocols: Mapping[str, str]) -> str:
    name = settings.get("inter.broker.listener.name")
    if name is None:
        return str(settings.get("security.inter.broker.protocol"))
    if settings.is_set("security.inter.broker.protocol"):
        raise ConfigError("inter.broker.listener.name", name, "not to be set with security.inter.broker.protocol")
    if str(name).upper() not in protocols:
        raise ConfigError("inter.broker.listener.name", name, f"a listener of {PROTOCOL_MAP}")
    return str(name).upper()


def _advertised_controllers(
    settings: Settings, names: Sequence[str], listening: Sequence[Endpoint], advertised: Sequence[Endpoint]
) -> tuple[Endpoint, ...]:
    """Return the advertised address of each controller listener, which defaults to the bound address.

    If the first controller listener is bound to all interfaces, its default is this node's address in
    controller.quorum.voters instead. KIP-853 keeps this rule for static quorums.
    """
    voters = parse_voters(settings.strings("controller.quorum.voters")) or {}
    node_id = settings.get("node.id")
    own = voters.get(node_id) if isinstance(node_id, int) else None
    endpoints = []
    explicit = settings.get(ADVERTISED) is not None
    for index, name in enumerate(names):
        endpoint = next((e for e in advertised if explicit and e.name == name), None)
        if endpoint is None:
            endpoint = next((e for e in listening if e.name == name), None)
            if endpoint is None:
                continue
            if endpoint.host in ("", _NON_ROUTABLE):
                endpoint = endpoint._replace(host="")
                if index == 0 and own is not None:
                    endpoint = endpoint._replace(host=own.host, port=own.port)
        endpoints.append(endpoint)
    return tuple(endpoints)


def _check_ports(endpoints: Sequence[Endpoint]) -> None:
    """Reject listeners that share a port, unless one is IPv4 and the other IPv6 (KIP-797). Port 0 is exempt."""
    ports: dict[int, list[Endpoint]] = {}
    for endpoint in endpoints:
        if endpoint.port:
            ports.setdefault(endpoint.port, []).append(endpoint)
    for sharing in ports.values():
        if len(sharing) > 1 and sorted(_ip_version(endpoint.host) for endpoint in sharing) != [4, 6]:
            listed = ",".join(map(str, sharing))
            entries = [str(endpoint) for endpoint in endpoints]
            sent = _not_created(entries, f"Each listener must have a different port, listeners: [{', '.join(entries)}]")
            expected = "a different port for each, unless one is IPv4 and the other IPv6"
            raise ConfigError(LISTENERS, listed, expected, sent=sent)


def _ip_version(host: str) -> int:
    """Return 4 or 6 for an IP address, and 0 for a host name."""
    import ipaddress

    try:
        return ipaddress.ip_address(host).version
    except ValueError:
        return 0


def check_listeners(listeners: Listeners, roles: Iterable[str]) -> None:
    """Run Kafka's listener checks for a node with these roles. Raises ConfigError."""
    bound = {endpoint.name for endpoint in listeners.broker + listeners.controller}
    controllers = ",".join(listeners.controller_names)
    if "controller" in roles:
        if not set(listeners.controller_names) <= bound:
            which = "only contain values" if listeners.controller else "contain at least one value"
            sent = (
                f"{REQUIREMENT}{CONTROLLER_NAMES} must {which} appearing in the 'listeners' configuration when running "
                "the KRaft controller role"
            )
            expected = f"only names of {LISTENERS}, as this node is a controller"
            raise ConfigError(CONTROLLER_NAMES, controllers, expected, sent=sent)
    else:
        if listeners.controller:
            raise ConfigError(
                CONTROLLER_NAMES, controllers, f"no name of {LISTENERS}, as this node is not a controller"
            )
        for name in listeners.controller_names:
            if name not in listeners.security_protocols:
                raise ConfigError(CONTROLLER_NAMES, name, f"only names with a protocol in {PROTOCOL_MAP}")
    if "broker" in roles:
        _check_broker_listeners(listeners, bound)
    elif listeners.broker:
        names = ",".join(endpoint.name for endpoint in listeners.broker)
        raise ConfigError(LISTENERS, names, f"only listeners of {CONTROLLER_NAMES}, as this node is not a broker")
    elif listeners.inter_broker_is_named and listeners.inter_broker in listeners.controller_names:
        raise ConfigError(CONTROLLER_NAMES, controllers, "no inter.broker.listener.name, as this node is not a broker")
    for endpoint in listeners.advertised_broker + listeners.advertised_controller:
        if endpoint.host == _NON_ROUTABLE:
            raise ConfigError(ADVERTISED, str(endpoint), "an address that clients can connect to instead of 0.0.0.0")


def _check_broker_listeners(listeners: Listeners, bound: set[str]) -> None:
    advertised = {endpoint.name for endpoint in listeners.advertised_broker}
    names = ",".join(sorted(advertised))
    if not advertised:
        raise ConfigError(ADVERTISED, names, f"at least one listener that is not in {CONTROLLER_NAMES}")
    if listeners.inter_broker not in advertised:
        expected = f"an advertised listener: {' or '.join(sorted(advertised))}"
        sent = (
            f"{REQUIREMENT}inter.broker.listener.name must be a listener name defined in {ADVERTISED}. The valid "
            f"options based on currently configured listeners are {names}"
        )
        raise ConfigError("inter.broker.listener.name", listeners.inter_broker, expected, sent=sent)
    if not advertised <= bound:
        raise ConfigError(ADVERTISED, names, f"only names of {LISTENERS}: {', '.join(sorted(bound))}")
