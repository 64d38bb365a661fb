"""Applies the cluster option `listeners`, which gives each broker its own listeners."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Final

from klamm.server.config.listeners import (
    PLAINTEXT,
    PROTOCOL_MAP,
    SECURITY_PROTOCOLS,
    Endpoint,
    parse_listeners,
    split_protocol_map,
)
from klamm.server.config.sources.profiles import CONTROLLER, DEFAULT_HOST
from klamm.server.config.values import ConfigError, split_list

if TYPE_CHECKING:
    from klamm.launch.ports import Ports

_INTER_BROKER_NAME: Final = "inter.broker.listener.name"
_INTER_BROKER: Final = frozenset({_INTER_BROKER_NAME, "security.inter.broker.protocol"})
UNRESERVED: Final = _INTER_BROKER | {"advertised.listeners"}
"""The settings that klamm no longer chooses for a cluster if the user has chosen the listeners."""


def reserve(listeners: str, settings: Mapping[str, str], ports: Ports) -> list[Endpoint]:
    """Reserve the ports of one broker's listeners, and return the listeners with a free port in place of each 0.

    Raises ConfigError, or OSError if a port is in use.
    """
    return [
        each._replace(port=ports.take(each.host, each.port, "the option listeners"))
        for each in _parse(listeners, settings)
    ]


def cluster_settings(listeners: Sequence[str], settings: Mapping[str, str]) -> dict[str, str]:
    """Return the settings that must be added to `settings` for a cluster with these listeners. Raises ConfigError.

    By default, brokers connect to each other's PLAINTEXT listener, or to the first one if there is no such listener.
    """
    names = [[each.name for each in _parse(text, settings)] for text in listeners]
    for text, own in zip(listeners, names, strict=True):
        if CONTROLLER in own:
            raise ConfigError("listeners", text, f"no {CONTROLLER} listener, as klamm adds it to each controller")
        if set(own) != set(names[0]):
            raise ConfigError("listeners", text, f"the same names for all brokers: {', '.join(names[0])}")
    added = {PROTOCOL_MAP: ",".join(f"{name}:{protocol}" for name, protocol in _protocols(settings).items())}
    if _INTER_BROKER.isdisjoint(settings):
        added[_INTER_BROKER_NAME] = PLAINTEXT if PLAINTEXT in names[0] else names[0][0]
    return added


def _parse(listeners: str, settings: Mapping[str, str]) -> tuple[Endpoint, ...]:
    if not listeners.strip():
        raise ConfigError("listeners", listeners, f"a listener for each broker, such as PLAINTEXT://{DEFAULT_HOST}:0")
    return parse_listeners("listeners", split_list(listeners), _protocols(settings))


def _protocols(settings: Mapping[str, str]) -> dict[str, str]:
    protocols = split_protocol_map(settings.get(PROTOCOL_MAP, "")) or {name: name for name in SECURITY_PROTOCOLS}
    return protocols | {CONTROLLER: protocols.get(CONTROLLER, PLAINTEXT)}
