"""Warns about a Compose service whose broker the programs on this machine cannot use.

Compose shows warnings only when it creates a container, so this reads the variables and the command of a broker that
has not started. It says nothing if those do not show the listeners. Testcontainers' modules are left out, because their
start scripts replace the variables.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import Final

from klamm.server.config.listeners import ADVERTISED, CONTROLLER_NAMES, LISTENERS
from klamm.server.config.values import split_list
from klamm.system.humanize import noun_for
from klamm.testcontainers.container import Container
from klamm.testcontainers.creation import wanted_ports
from klamm.testcontainers.images import IMAGES
from klamm.testcontainers.messages import COMPOSE_SERVICE
from klamm.tuples import NamedTuple

_OPTION: Final = "--advertise-localhost"
_ENGINE_NAME: Final = re.compile(r".+\.(docker|containers|lima)\.internal|docker\.for\.(mac|win)\..+")
"""The names that container engines give to this machine, such as host.docker.internal."""
_DEFAULT_PORT: Final = "9092"


class _ClientListeners(NamedTuple):
    hosts: list[str]
    """The advertised hosts."""
    ports: list[str]
    """The container's ports on which the broker listens."""


def warnings_about(container: Container) -> Iterator[str]:
    if COMPOSE_SERVICE not in container.spec.labels:
        return
    hosts, ports = _client_listeners(container)
    if not hosts or not all(_exists_only_in_containers(each, container) for each in hosts):
        return
    has_option = container.host.options.advertises_localhost
    if _is_any_published(container, ports):
        if has_option:
            return
        advice = f"For them, pass {_OPTION} to klamm"
    else:
        publish = f"publish the container's port {' or '.join(ports)}"
        advice = (
            f"{_OPTION} needs you to {publish}" if has_option else f"For them, {publish}, and pass {_OPTION} to klamm"
        )
    names = list(dict.fromkeys(hosts))
    yield (
        f"the broker advertises only the {noun_for(len(names), 'name')} {' and '.join(names)}, "
        f"which programs on this machine cannot use without an entry in the hosts file. {advice}"
    )


def _exists_only_in_containers(host: str, container: Container) -> bool:
    own_names = [container.name, container.hostname]
    for connection in container.networks.values():
        own_names += connection.aliases
    host = host.lower()
    return host != "localhost" and (host in map(str.lower, own_names) or _ENGINE_NAME.fullmatch(host) is not None)


def _is_any_published(container: Container, ports: Iterable[str]) -> bool:
    spec = container.spec
    published = wanted_ports(spec, IMAGES[container.kind], container.host.options)
    return spec.network_mode == "host" or not set(map(str, published)).isdisjoint(ports)


def _client_listeners(container: Container) -> _ClientListeners:
    spec = container.spec
    if container.kind == "redpanda":
        advertised, bound = (_redpanda_flag(spec.command_line, name) for name in ("advertise-kafka-addr", "kafka-addr"))
        return _ClientListeners(list(map(_host_of, advertised)), list(map(_port_of, bound)) or [_DEFAULT_PORT])
    if container.kind != "kafka" or not spec.is_server:
        return _ClientListeners([], [])
    settings = spec.settings
    controllers = split_list(settings.get(CONTROLLER_NAMES, "").upper())
    advertised, bound = (
        [each for each in split_list(settings.get(name, "")) if each.partition("://")[0].upper() not in controllers]
        for name in (ADVERTISED, LISTENERS)
    )
    hosts = list(map(_host_of, advertised or bound))
    if ADVERTISED not in settings and "advertised.host.name" in settings:
        hosts = [settings["advertised.host.name"].strip()]
    return _ClientListeners(hosts, list(map(_port_of, bound or advertised)) or [_DEFAULT_PORT])


def _redpanda_flag(command_line: str, name: str) -> list[str]:
    return [entry for each in re.findall(rf"--{name}[=\s]+(\S+)", command_line) for entry in each.split(",")]


def _host_of(address: str) -> str:
    return address.rpartition("://")[2].rpartition(":")[0]


def _port_of(address: str) -> str:
    return address.rpartition(":")[2]
