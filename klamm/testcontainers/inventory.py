"""Everything that a command has created through the endpoint: klamm's containers, networks, and real containers."""

from __future__ import annotations

import asyncio
import contextlib
import json
import re
import shutil
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final

from klamm.http.message import Request
from klamm.runtime.entropy import SystemEntropy
from klamm.testcontainers import creation
from klamm.testcontainers.cleaner import Cleaner
from klamm.testcontainers.container import KILLED, Container
from klamm.testcontainers.errors import ApiError, Refused
from klamm.testcontainers.images import IMAGES, Image, kind_of
from klamm.testcontainers.real_engine import RealEngine
from klamm.tuples import NamedTuple

_DEFAULT_NETWORKS: Final = ("bridge", "host", "none")
_HOST_ALIASES: Final = ("host.docker.internal", "host.containers.internal")
_CLEANUP_TIMEOUT_MS: Final = 60_000
_UNREACHABLE: Final = "because klamm's containers run outside the container engine"


class RealResource(NamedTuple):
    """A container, a network or a volume in the real engine. `path` is its path in Docker's API."""

    path: str
    config: Mapping[str, Any]


class Inventory:
    """The state of the endpoint. It is the `Host` of its containers."""

    def __init__(self, folder: Path, options: Mapping[str, Any], engine: RealEngine, engine_problem: str) -> None:
        """`options` has the command-line options of `klamm testcontainers`."""
        self._folder, self._more_images, self._engine_problem = folder, options["images"], engine_problem
        self.profile: str | None = options["profile"]
        self.overrides: Mapping[str, str] = options["overrides"]
        self.engine = None if engine_problem else engine
        self.cleaner = Cleaner(self._remove_abandoned)
        self.containers: dict[str, Container] = {}
        self.networks: dict[str, tuple[str, dict[str, str]]] = {"bridge": ("bridge", {})}
        """The name and the labels of each network, by its id."""
        self.real: list[RealResource] = []
        self._created: list[Container] = []
        """All of klamm's containers, including removed ones."""
        self._told: set[str] = set()
        self._is_closing = False

    # -- for containers --

    def peers(self, container: Container) -> list[tuple[Container, list[str]]]:
        """See `Host`. A node calls this on its own thread, so it works on copies."""
        found = []
        for peer in list(self.containers.values()):
            networks = dict(peer.networks)
            if peer.is_up and (shared := networks.keys() & set(container.networks)):
                aliases = [alias for network in shared for alias in networks[network]]
                # In Docker's default network, containers reach each other only by their addresses.
                names = [peer.name, peer.hostname, peer.id[:12], *aliases] if shared - {*_DEFAULT_NETWORKS} else []
                found.append((peer, [peer.ip, *names]))
        return found

    def tell(self, container: Container, text: str) -> None:
        self.say(f"{container.config['Image']}: {text}")

    def say(self, text: str) -> None:
        """Print a line for the user, unless it has been printed before."""
        if text not in self._told:
            self._told.add(text)
            with contextlib.suppress(OSError):  # the terminal may be gone, and the cleanup must go on
                print(f"klamm testcontainers: {text}", file=sys.stderr, flush=True)

    def on_exit(self, container: Container) -> None:
        if container.options.get("AutoRemove") and not container.is_restarting:
            self._forget(container)

    # -- for the API --

    def image(self, name: str) -> Image | None:
        """Return the image that klamm imitates under this name, or None."""
        kind = kind_of(name, self._more_images, has_real_engine=self.engine is not None)
        return None if kind is None else IMAGES[kind]

    def image_of(self, container: Container) -> Image:
        image = self.image(container.config["Image"])
        assert image is not None
        return image

    def require_engine(self, what: str) -> RealEngine:
        if self.engine is None:
            raise Refused(f"{what} needs a container engine, but {self._engine_problem}")
        return self.engine

    def find(self, key: str) -> Container | None:
        """Return klamm's container with this name, id or abbreviated id."""
        for container in self.containers.values():
            if container.name == key.removeprefix("/") or (len(key) >= 12 and container.id.startswith(key)):
                return container
        return None

    def network_name(self, key: str) -> str:
        return self.networks[key][0] if key in self.networks else key

    def create(self, name: str, config: Mapping[str, Any]) -> Container:
        if self._is_closing:
            raise ApiError(503, "the command has ended")
        if name and self.find(name):
            raise ApiError(409, f'Conflict. The container name "/{name}" is already in use.')
        container_id = new_id()
        ip = f"192.0.2.{len(self._created) % 253 + 2}"  # reserved for documentation, so that it leads nowhere else
        container = Container(self, (container_id, name or f"klamm-{container_id[:12]}", ip), config, self._folder)
        creation.check_options(container)
        creation.wanted_ports(container, self.image_of(container))
        creation.mount(container, self._folder / "volumes")
        for network, aliases in creation.aliases(config).items():
            container.networks.setdefault(self.network_name(network), []).extend(aliases)
        self.containers[container_id] = container
        self._created.append(container)
        return container

    async def remove(self, container: Container) -> None:
        await container.stop(KILLED)
        self._forget(container)

    def _forget(self, container: Container) -> None:
        self.containers.pop(container.id, None)
        container.output.end()
        container.output.lines.clear()
        shutil.rmtree(container.files.root, ignore_errors=True)

    def check_real_container(self, config: Mapping[str, Any]) -> None:
        """Refuse a real container whose variables or command show that it would connect to one of klamm's."""
        text = json.dumps([config.get(key) for key in ("Env", "Cmd", "Entrypoint")])
        for container in self.containers.values():
            names = [container.name, container.hostname, container.ip]
            names += [alias for aliases in container.networks.values() for alias in aliases]
            is_near = not container.networks.keys().isdisjoint(map(self.network_name, creation.aliases(config)))
            wanted = [f"{re.escape(name)}:[0-9]+" for name in names if is_near]
            numbers = [number for numbers in container.ports.published.values() for number in numbers]
            wanted += [f"{re.escape(host)}:{number}" for host in _HOST_ALIASES for number in numbers]
            if wanted and (match := re.search(rf"(?<![\w.-])({'|'.join(wanted)})\b", text)):
                raise Refused(
                    f"{config['Image']} cannot reach {match[0]}, {_UNREACHABLE}. Use klamm's image for this test"
                )

    # -- at the end --

    async def _remove_abandoned(self) -> None:
        covered = [each for each in self.containers.values() if self.cleaner.covers(each.config.get("Labels") or {})]
        await asyncio.gather(*(self.remove(each) for each in covered if self.image_of(each) is not IMAGES["ryuk"]))
        await self._remove_real()

    async def _remove_real(self) -> None:
        """Remove the real resources that the command has created, if Testcontainers has asked to clean them up."""
        for resource in sorted(self.real, key=lambda each: not each.path.startswith("/containers")):
            if self.engine is not None and self.cleaner.covers(resource.config.get("Labels") or {}):
                try:
                    await self.engine.send(Request("DELETE", resource.path, "force=1&v=1"), _CLEANUP_TIMEOUT_MS)
                except ApiError as error:
                    self.say(f"cannot remove {resource.path}: {error}")
                    return

    async def close(self) -> None:
        self._is_closing = True
        await asyncio.gather(*map(self.remove, list(self.containers.values())))
        self.cleaner.cancel()
        await self._remove_real()

    def summary(self, *, has_failed: bool) -> Iterator[str]:
        """Yield what the user should know after the command has ended. Call `close` first."""
        brokers = [each for each in self._created if self.image_of(each) in (IMAGES["kafka"], IMAGES["redpanda"])]
        if not any(each.started_s for each in brokers):
            yield "the command has not started a Kafka or Redpanda container, so nothing has run on klamm"
        elif not any(each.has_served for each in brokers):
            hint = " If a test waits for a line in a container's log, klamm may not print that line." * has_failed
            yield f"no client has sent a request to a broker.{hint}"
        has_zookeeper = any(self.image_of(each) is IMAGES["zookeeper"] for each in self._created)
        if not has_zookeeper and not any("zookeeper" in each.config.get("Image", "") for each in self.real):
            for image in (each.config["Image"] for each in brokers if each.lacked_zookeeper):
                yield f"{image} was told to use a ZooKeeper, but the tests started none. Kafka would need it"
        if not has_failed:
            return
        for container in self._created:
            for report in container.reports:
                yield f"the report of {container.config['Image']} ({container.name}):\n{report}"
        for container in (each for each in self._created if each.error):  # the first line about it has scrolled away
            yield f"a container of {container.config['Image']} has failed: {container.error}"
        networks = {name for each in brokers for name in each.networks} - {*_DEFAULT_NETWORKS}
        for resource in (each for each in self.real if each.path.startswith("/containers")):
            if not networks.isdisjoint(map(self.network_name, creation.aliases(resource.config))):
                yield f"{resource.config['Image']} shared a network with Kafka, but could not reach it, {_UNREACHABLE}"


def new_id() -> str:
    entropy = SystemEntropy()
    return (entropy.uuid() + entropy.uuid()).hex()
