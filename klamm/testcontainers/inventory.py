"""The state of the endpoint: klamm's containers, networks and volumes."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import shutil
from collections.abc import Mapping
from typing import Final
from urllib.parse import quote

from klamm.runtime.entropy import SystemEntropy
from klamm.runtime.tasks import spawn
from klamm.testcontainers import creation, running
from klamm.testcontainers.cleaner import Cleaner
from klamm.testcontainers.container import EXITED, KILLED, RESTARTING, Container
from klamm.testcontainers.docker_requests import ContainerSpec
from klamm.testcontainers.errors import ApiError, Refused
from klamm.testcontainers.events import Events
from klamm.testcontainers.home import Home
from klamm.testcontainers.images import IMAGES, Image, kind_of
from klamm.testcontainers.messages import COMPOSE_SERVICE, Messages
from klamm.testcontainers.networks import DEFAULT_NETWORKS, Networks
from klamm.testcontainers.options import Options
from klamm.testcontainers.real_engine import RealEngine
from klamm.testcontainers.skipping import SKIPPED, stand_in
from klamm.testcontainers.stores import Stores
from klamm.testcontainers.volumes import ANONYMOUS, Volume, Volumes
from klamm.testcontainers.zookeeper_clusters import ZooKeeperClusters

_ADDRESSES: Final = [f"192.0.2.{number}" for number in range(2, 255)]
"""The containers' addresses. They are reserved for documentation, so that they lead nowhere else."""
_SHORT_ID: Final = 12


class Inventory:
    """The `Host` of the containers."""

    def __init__(self, home: Home, options: Options, engine: RealEngine | None, engine_problem: str) -> None:
        self._scratch = home.scratch
        self.options = options
        self.engine = engine
        self.engine_problem = engine_problem
        """Why there is no real engine."""
        self.containers: dict[str, Container] = {}
        self.networks = Networks(engine)
        self.volumes = Volumes(home.volumes, home.scratch)
        self.schema_stores = Stores(home.volumes.parent, "schemas")
        self._metadata_stores = Stores(home.volumes.parent, "controllers")
        self.zookeeper_clusters = ZooKeeperClusters(self.containers, self._metadata_stores)
        self.events = Events(engine)
        self.messages = Messages(has_command=options.has_command)
        self.warnings: dict[str, str] = {}
        """The warning about each network or volume, by its path. Compose shows it only with a container's."""
        self._cleaners: set[Cleaner] = set()
        self._restarts: dict[str, asyncio.Task[None]] = {}
        self._addresses = itertools.cycle(_ADDRESSES)
        self._is_closing = False

    # -- for containers --

    def peers(self, container: Container) -> list[tuple[Container, list[str]]]:
        """See `Host`. A node calls this on its own thread, so it works on copies."""
        found = []
        for peer in list(self.containers.values()):
            networks = dict(peer.networks)
            shared = networks.keys() & set(container.networks)
            if not peer.is_up or not shared:
                continue
            names = [peer.ip, *(alias for alias, name in container.spec.links.items() if name == peer.name)]
            if shared - DEFAULT_NETWORKS:  # Docker's default network has no name service
                names += [peer.name, peer.hostname, peer.id[:_SHORT_ID]]
                names += [alias for network in shared for alias in networks[network].aliases]
            found.append((peer, names))
        return found

    def host_ports(self) -> dict[int, int]:
        served = [each.ports.served_on_host() for each in list(self.containers.values())]
        return {number: real for each in served for number, real in each.items()}

    def all_labels(self) -> list[Mapping[str, str]]:
        labels = [each.spec.labels for each in self.containers.values()]
        if self.engine is not None:
            labels += self.engine.created.values()
        return labels

    def tell(self, container: Container, text: str) -> None:
        self.messages.say(f"{container.spec.labels.get(COMPOSE_SERVICE, container.spec.image)}: {text}")

    def new_cleaner(self, ryuk: Container) -> Cleaner:
        async def clean() -> None:
            await ryuk.stop(0)
            await self._remove_abandoned(cleaner)
            self._cleaners.discard(cleaner)

        cleaner = Cleaner(clean)
        self._cleaners.add(cleaner)
        return cleaner

    def on_exit(self, container: Container) -> None:
        is_broker = creation.is_broker(self.image_of(container))
        self.messages.on_exit(container, is_broker=is_broker)
        self._cancel_restart(container)
        if container.status == RESTARTING:
            self._restarts[container.id] = spawn(self._restart_later(container), f"restart {container.name}")
        elif container.spec.removes_itself and not container.is_restarting:
            self._forget(container)

    async def _restart_later(self, container: Container) -> None:
        await asyncio.sleep(container.restart_delay_s)
        if container.status != RESTARTING:  # the user has started it
            return
        container.restart_count += 1
        try:
            await running.start(container, self.image_of(container))
        except ApiError as error:
            container.warn(f"the restart has failed: {error}")
            await container.stop(1)

    def _cancel_restart(self, container: Container) -> None:
        with contextlib.suppress(KeyError):
            self._restarts.pop(container.id).cancel()

    # -- for the API --

    def require_engine(self, what: str, advice: str = "") -> RealEngine:
        if self.engine is None:
            raise Refused(f"{what} needs a container engine, but {self.engine_problem}. {advice}".strip())
        return self.engine

    def note_unused(self, group: str, name: str, options: list[str], detail: str = "") -> None:
        """Remember which options of a new network or volume klamm's containers will not get."""
        path = f"/{group}s/{name}"
        self.warnings.pop(path, None)
        if options:
            self.warnings[path] = f"these options of the {group} {name} have no effect: {', '.join(options)}{detail}"
            if self.engine is None:  # otherwise only real containers may use it
                self.messages.say(self.warnings[path])

    def kind_of(self, image: str) -> str | None:
        """Return the key in `IMAGES` of the image that klamm imitates under this name, or None."""
        return kind_of(image, self.options.images, has_real_engine=self.engine is not None)

    def image_of(self, container: Container) -> Image:
        return IMAGES[container.kind]

    async def find(self, key: str) -> Container | None:
        """Return klamm's container with this name, id or abbreviated id, or None if it is for the real engine."""
        for container in self.containers.values():
            if container.name == key.removeprefix("/"):
                return container
        found = [each for each in self.containers.values() if key and each.id.startswith(key)]
        if self.engine is not None:
            may_be_a_name = len(key) < _SHORT_ID  # such as "db"
            if not found or (may_be_a_name and await self.engine.has(f"/containers/{quote(key)}/json")):
                return None
        if not found:
            raise ApiError(404, f"No such container: {key}")
        if len(found) > 1:
            raise ApiError(400, f"multiple IDs found with provided prefix: {key}")
        return found[0]

    def users_of(self, volume: Volume) -> list[Container]:
        return [each for each in self.containers.values() if volume.name in each.volumes]

    def members_of(self, network: str) -> list[Container]:
        """Return the running containers in a network."""
        return [each for each in self.containers.values() if each.is_up and network in each.networks]

    def require_free_name(self, name: str) -> None:
        if any(each.name == name for each in self.containers.values()):
            raise ApiError(409, f'Conflict. The container name "/{name}" is already in use.')

    async def create(self, name: str, spec: ContainerSpec, kind: str) -> Container:
        if kind == SKIPPED:
            spec = stand_in(spec)
        else:
            creation.check(spec, IMAGES[kind], self.options)
        networks = {key: await self.networks.require(key) for key in spec.aliases}
        if self._is_closing:
            raise ApiError(503, "the endpoint is stopping")
        self.require_free_name(name)
        container_id = new_id()
        name = name or f"klamm-{container_id[:_SHORT_ID]}"
        if COMPOSE_SERVICE in spec.labels and kind != SKIPPED:
            spec = creation.with_image_volumes(spec, ANONYMOUS + container_id)
        identity = container_id, name, self._free_address()
        container = Container(self, identity, kind, spec, self._scratch / container_id)
        try:
            creation.mount(container, self._volume)
        except ApiError:
            shutil.rmtree(container.folder, ignore_errors=True)
            raise
        for key, network in networks.items():
            container.connect(network, spec.aliases[key])
        self.containers[container_id] = container
        container.announce("create")
        return container

    def _volume(self, name: str) -> Volume:
        """Return a volume to mount. A new one gets the labels of the real engine's, so that Ryuk removes both."""
        labels = {} if self.engine is None else self.engine.created.get(f"/volumes/{name}", {})
        return self.volumes.create(name, labels)

    def _free_address(self) -> str:
        """Prefer an unused address to that of an exited container, which may start again."""
        of_all = {each.ip for each in self.containers.values()}
        of_active = {each.ip for each in self.containers.values() if each.status != EXITED}
        for taken in (of_all, of_active):
            for address in itertools.islice(self._addresses, len(_ADDRESSES)):
                if address not in taken:
                    return address
        raise Refused(f"klamm can run at most {len(_ADDRESSES)} containers at a time")

    async def remove(self, container: Container) -> None:
        await container.stop(KILLED)
        self._forget(container)

    def _forget(self, container: Container) -> None:
        if self.containers.pop(container.id, None) is None:
            return
        container.is_removed = True
        container.ports.release()
        container.output.end()
        shutil.rmtree(container.folder, ignore_errors=True)
        for volume in container.volumes.values():
            if volume.name.startswith(ANONYMOUS) and not self.users_of(volume):
                self.volumes.remove(volume)
        self._remove_orphans()
        container.announce("destroy")

    def remove_volume(self, volume: Volume) -> None:
        self.volumes.remove(volume)
        self.warnings.pop(f"/volumes/{volume.name}", None)
        self._remove_orphans()

    def _remove_orphans(self) -> None:
        self.schema_stores.remove_orphans()
        self._metadata_stores.remove_orphans()

    # -- cleaning up --

    async def _remove_abandoned(self, cleaner: Cleaner) -> None:
        """Remove what has the labels that a test process has given to its Ryuk."""
        covered = [each for each in self.containers.values() if cleaner.covers(each.spec.labels)]
        await asyncio.gather(*(self.remove(each) for each in covered if self.image_of(each) is not IMAGES["ryuk"]))
        for network in list(self.networks.by_name.values()):
            if cleaner.covers(network.labels):
                del self.networks.by_name[network.name]
        try:
            if self.engine is not None:
                await self.engine.remove_created(cleaner.covers)
            for volume in self.volumes.all():
                if cleaner.covers(volume.labels) and not self.users_of(volume):
                    self.remove_volume(volume)
        except ApiError as error:
            self.messages.say(f"cannot clean up after the tests: {error}")

    async def close(self) -> None:
        self._is_closing = True
        containers = list(self.containers.values())
        self.messages.has_ended_services = any(
            each.is_up and COMPOSE_SERVICE in each.spec.labels for each in containers
        )
        await asyncio.gather(*map(self.remove, containers))
        for cleaner in list(self._cleaners):
            cleaner.cancel()
            await self._remove_abandoned(cleaner)


def new_id() -> str:
    entropy = SystemEntropy()
    return (entropy.uuid() + entropy.uuid()).hex()
