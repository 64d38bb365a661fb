"""The warnings in the response to a container's creation. It is the only response whose warnings Compose shows."""

from __future__ import annotations

import re
from collections.abc import Iterator

from klamm.server.config.listeners import ADVERTISED, CONTROLLER_NAMES, LISTENERS
from klamm.server.config.values import split_list
from klamm.testcontainers import unused_fields
from klamm.testcontainers.container import Container
from klamm.testcontainers.inventory import Inventory
from klamm.testcontainers.messages import COMPOSE_SERVICE


def warn(inventory: Inventory, container: Container, platform: str) -> list[str]:
    """Return the warnings about a new container, and print and log those that may change a test's result."""
    major = list(_unusable_address(container))
    minor: list[str] = []
    options = unused_fields.of_container(container.spec.given)
    if platform:
        options.append("platform")
    for name in options:
        texts = minor if name in unused_fields.MINOR else major
        texts.append(f"the option {name} has no effect")
    for text in major:
        container.warn(text)
    # These have been printed when the network or the volume was created.
    earlier = [inventory.warnings.get(f"/networks/{name}") for name in container.networks]
    earlier += [inventory.warnings.get(f"/volumes/{name}") for name in container.volumes]
    return [*major, *filter(None, earlier), *minor]


def _unusable_address(container: Container) -> Iterator[str]:
    """Yield a warning if a Compose service advertises only names that exist inside its network.

    Testcontainers' modules are left out, because their start scripts replace the variables.
    """
    if COMPOSE_SERVICE not in container.spec.labels:
        return
    own_names = {container.name, container.hostname}
    for connection in container.networks.values():
        own_names.update(connection.aliases)
    own_names.discard("localhost")
    hosts = _advertised_hosts(container)
    if hosts and own_names.issuperset(hosts):
        yield (
            f"the broker advertises only the name {hosts[0]}, which programs on this machine cannot resolve, "
            "as with Docker. For them, publish a listener that advertises localhost"
        )


def _advertised_hosts(container: Container) -> list[str]:
    """Return the hosts that a broker advertises to clients, as far as its variables or its command show."""
    spec = container.spec
    if container.kind == "redpanda":
        lists = re.findall(r"--advertise-kafka-addr[=\s]+(\S+)", spec.command_line)
        return [_host_of(entry) for each in lists for entry in each.split(",")]
    if container.kind != "kafka" or not spec.is_server:
        return []
    settings = spec.settings
    if ADVERTISED not in settings and "advertised.host.name" in settings:
        return [settings["advertised.host.name"].strip()]
    controllers = split_list(settings.get(CONTROLLER_NAMES, "").upper())
    entries = split_list(settings.get(ADVERTISED) or settings.get(LISTENERS, ""))
    return [_host_of(each) for each in entries if each.partition("://")[0].upper() not in controllers]


def _host_of(address: str) -> str:
    return address.rpartition("://")[2].rpartition(":")[0]
