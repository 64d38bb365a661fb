"""Creates containers in the real engine, and explains why they cannot connect to klamm's."""

from __future__ import annotations

import re
from collections.abc import Collection
from typing import Final

from klamm.http.message import Request, Response
from klamm.testcontainers import creation
from klamm.testcontainers.container import Container
from klamm.testcontainers.docker_requests import ContainerSpec
from klamm.testcontainers.errors import Refused
from klamm.testcontainers.inventory import Inventory
from klamm.testcontainers.messages import COMPOSE_SERVICE
from klamm.testcontainers.networks import DEFAULT_NETWORKS
from klamm.testcontainers.ports import HOST_ALIASES
from klamm.testcontainers.real_engine import RealEngine
from klamm.testcontainers.skipping import ADVICE, SKIPPED

_REASON: Final = "because klamm's containers run outside the container engine"


class RealContainers:
    def __init__(self, inventory: Inventory) -> None:
        self._inventory = inventory
        self._images: dict[str, set[str]] = {}
        """The images of the real containers in each network that no broker has joined yet."""
        self._volumes: set[str] = set()
        """The names of the volumes that real containers have mounted."""

    def problem(self, spec: ContainerSpec) -> str:
        """Return why a container would fail if its variables or command name one of klamm's, or else ""."""
        text = "\n".join([*spec.environ.values(), *spec.entry_point, *spec.command])
        for container in self._inventory.containers.values():
            if address := _address_in(text, container, self._networks(spec)):
                return f"{spec.image} cannot reach {address}, {_REASON}"
        return ""

    def _networks(self, spec: ContainerSpec) -> set[str]:
        return {self._inventory.networks.name_of(key) for key in spec.aliases}

    async def create(self, engine: RealEngine, request: Request, spec: ContainerSpec) -> Response:
        if problem := self.problem(spec):
            raise Refused(f"{problem}. {_way_out(spec)}")
        response = await engine.create(request, "containers", spec.labels)
        if response.status < 300:
            for network in self._networks(spec) - DEFAULT_NETWORKS:
                self._images.setdefault(network, set()).add(spec.image)
            self._volumes.update(each.source for each in spec.mounts if each.is_volume)
        return response

    def explain_sharing(self) -> None:
        """Name the networks and volumes that real containers seem to share with klamm's."""
        messages = self._inventory.messages
        for container in self._inventory.containers.values():
            if container.kind == SKIPPED:
                continue
            for name in self._volumes.intersection(container.volumes):
                messages.say(f"{container.name} cannot share the volume {name} with a real container, {_REASON}")
            if not creation.is_broker(self._inventory.image_of(container)):
                continue
            for network in container.networks:
                for image in sorted(self._images.pop(network, ())):
                    messages.explain(f"{image} shared a network with Kafka, but could not reach it, {_REASON}")


def _address_in(text: str, container: Container, networks: Collection[str]) -> str:
    """Return an address in `text` that leads to a container from one of the networks, or ""."""
    patterns = []
    if not container.networks.keys().isdisjoint(networks):
        aliases = [alias for each in container.networks.values() for alias in each.aliases]
        names = [container.name, container.hostname, container.ip, *aliases]
        patterns += [f"{re.escape(name)}:[0-9]+" for name in names]
    for numbers in container.ports.published.values():
        patterns += [f"{re.escape(host)}:{number}" for host in HOST_ALIASES for number in numbers]
    if not patterns:
        return ""
    match = re.search(rf"(?<![\w.-])({'|'.join(patterns)})\b", text)
    return match[0] if match else ""


def _way_out(spec: ContainerSpec) -> str:
    service = spec.labels.get(COMPOSE_SERVICE)
    if service is None:
        return "Use klamm's image for this test"
    return (
        f"Start the other services with `docker compose up --scale {service}=0`, and run {service} on this machine. "
        f"To look at records, pass --console to klamm. {ADVICE}"
    )
