"""A container that klamm imitates: its state, and how it starts, pauses and stops."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Coroutine, Iterable, Mapping
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Protocol

from klamm.launch.spec import ClusterSpec
from klamm.runtime.tasks import spawn
from klamm.testcontainers.broker_tools import tool_lines, with_tools
from klamm.testcontainers.cleaner import Cleaner
from klamm.testcontainers.docker_requests import ContainerSpec
from klamm.testcontainers.errors import ApiError, Refused
from klamm.testcontainers.events import Events
from klamm.testcontainers.files import Files
from klamm.testcontainers.health import Health, HealthStatus
from klamm.testcontainers.host_clients import RegisteredAddress, serve_host_clients
from klamm.testcontainers.networks import Network
from klamm.testcontainers.nodes import Node
from klamm.testcontainers.options import Options
from klamm.testcontainers.output import STDERR, STDOUT, Output, now_s
from klamm.testcontainers.ports import HOST_ALIASES, Ports
from klamm.testcontainers.stores import Stores
from klamm.testcontainers.volumes import Volume
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.testcontainers.zookeeper_clusters import ZooKeeperClusters

CREATED: Final = "created"
RUNNING: Final = "running"
PAUSED: Final = "paused"
RESTARTING: Final = "restarting"
EXITED: Final = "exited"
INTERRUPTED: Final = 130
TERMINATED: Final = 143
KILLED: Final = 137
LOCAL_NAMES: Final = ("localhost", "127.0.0.1", "0.0.0.0", "::1", "::", "")
_SETTLE_S: Final = 2.0
"""How long a request waits for the container's next step. A node may need other containers before it can serve."""


class Host(Protocol):
    """What a container needs from the endpoint."""

    options: Options
    containers: dict[str, Container]
    events: Events
    schema_stores: Stores
    zookeeper_clusters: ZooKeeperClusters

    def host_ports(self) -> Mapping[int, int]:
        """Return `Ports.served_on_host` for all of klamm's containers."""
        ...

    def all_labels(self) -> list[Mapping[str, str]]:
        """Return the labels of each of klamm's containers, and of what klamm has created in the real engine."""
        ...

    def new_cleaner(self, ryuk: Container) -> Cleaner: ...

    def peers(self, container: Container) -> Iterable[tuple[Container, Iterable[str]]]:
        """Return the running containers that `container` can reach, each with its host names."""
        ...

    def tell(self, container: Container, text: str) -> None:
        """Print a line about a container for the user."""
        ...

    def on_exit(self, container: Container) -> None: ...


class Connection(NamedTuple):
    """A container's place in a network."""

    network_id: str
    aliases: list[str]


class Container:
    def __init__(
        self, host: Host, identity: tuple[str, str, str], kind: str, spec: ContainerSpec, folder: Path
    ) -> None:
        """`identity` has the container's id, name and IP address. `folder` is deleted with the container."""
        self.host = host
        self.kind = kind
        """The key of the container's image in `IMAGES`."""
        self.spec = spec
        self.folder = folder
        self.id, self.name, self.ip = identity
        self.hostname = spec.hostname or self.id[:12]
        self.environ = spec.environ
        self.networks: dict[str, Connection] = {}
        """The container's networks, by their names."""
        self.other_hosts: dict[str, Ports] = {}
        """The ports of what the container can reach besides containers, by host name."""
        self.volumes: dict[str, Volume] = {}
        self.files = Files(folder / "root")
        self.output = Output()
        self.stdin = asyncio.StreamReader()
        self.is_stdin_attached = False
        self.ports = Ports(self._reachable, host.host_ports, is_on_host=spec.network_mode == "host")
        self.localhost_ports: Mapping[RegisteredAddress, int] = {}
        """The port that `--advertise-localhost` gives clients for each of the broker's addresses, except loopback."""
        self.status: str = CREATED
        self.exit_code = 0
        self.error = ""
        self.health: Health | None = None
        self.created_s = now_s()
        self.started_s = 0.0
        self.finished_s = 0.0
        self.restart_count = 0
        """How often the restart policy has started the container."""
        self.is_restarting = False
        """Whether the container is stopping for `docker restart`."""
        self.is_removed = False
        self.nodes: list[Node] = []
        self.reports: list[str] = []
        """The reports of the nodes that have stopped."""
        self.has_served = False
        """Whether a node that has stopped had received a request."""
        self.formatted_id = ""
        """The cluster id that a script has given to `kafka-storage format`."""
        self.is_initialized = False
        """Whether the scripts for the first startup have run."""
        self.skip_reason = ""
        """Why nothing runs for a skipped service."""
        self.zookeeper = ""
        """The ZooKeeper that the container's broker is configured to use."""
        self.lacked_zookeeper = False
        """Whether no container was at that address when the broker started."""
        self.open_ports: set[int] = set()
        """The ports that a check inside the container finds open."""
        self.resources = contextlib.AsyncExitStack()
        """What must be closed when the container stops."""
        self.exited = asyncio.Event()
        self._tasks: set[asyncio.Task[Any]] = set()
        self._changing = asyncio.Lock()
        self._settled = asyncio.Event()
        self._file_added = asyncio.Event()
        self._is_polling = False
        self.is_ready = False
        """Whether all of the container's services listen, and it has not begun to stop."""

    @property
    def is_up(self) -> bool:
        return self.status in (RUNNING, PAUSED)

    @property
    def restart_delay_s(self) -> float:
        """The pause before the next restart. As in Docker, it doubles up to about a minute."""
        return 0.1 * 2.0 ** min(self.restart_count, 9)

    def _wants_restart(self, exit_code: int) -> bool:
        spec = self.spec
        if spec.restart_policy == "on-failure":
            has_tries_left = not spec.restarts_max or self.restart_count < spec.restarts_max
            return exit_code != 0 and has_tries_left
        return spec.restart_policy in ("always", "unless-stopped")

    def connect(self, network: Network, aliases: Iterable[str]) -> None:
        self.networks.setdefault(network.name, Connection(network.id, [])).aliases.extend(aliases)

    def announce(self, action: str, **attributes: str) -> None:
        """Add one of Docker's events."""
        described = {**self.spec.labels, "name": self.name, "image": self.spec.image}
        self.host.events.add(action, self.id, described | attributes)

    def _reachable(self) -> dict[str, Ports]:
        peers = {name.lower(): peer.ports for peer, names in self.host.peers(self) for name in names}
        return peers | self.other_hosts | dict.fromkeys((*LOCAL_NAMES, self.hostname.lower()), self.ports)

    def find(self, host_name: str) -> Container | None:
        """Return the running container that a host name leads to."""
        ports = self._reachable().get(host_name.lower())
        return next((peer for peer, _ in [(self, ()), *self.host.peers(self)] if peer.ports is ports), None)

    def find_server(self, host_name: str, port: int) -> Container | None:
        """Return the container that has an open port at an address, which may be a published port of this machine."""
        if host_name.lower() in HOST_ALIASES:
            for each in self.host.containers.values():
                if any(port in each.ports.on_host(own) for own in each.open_ports):
                    return each
        server = self.find(host_name)
        return server if server is not None and port in server.open_ports else None

    # -- for the container's programs --

    def log(self, text: str) -> None:
        self.output.write(STDOUT, f"{text}\n".encode())

    def warn(self, text: str) -> None:
        """Write a line to the container's log, and print it for the user."""
        self.output.write(STDERR, f"klamm: {text}\n".encode())
        self.host.tell(self, text)

    def background(self, work: Coroutine[Any, Any, Any]) -> asyncio.Task[Any]:
        """Run `work` until the container stops. If it raises Refused, the container exits."""
        self._tasks.add(task := spawn(self._guarded(work), f"run the container {self.name}", self.fail))
        task.add_done_callback(self._tasks.discard)
        task.add_done_callback(lambda _: work.close())  # a task that is cancelled before it begins never awaits `work`
        return task

    async def _guarded(self, work: Coroutine[Any, Any, Any]) -> Any:
        try:
            return await work
        except Refused as error:
            self.fail(error)

    def fail(self, error: Exception) -> None:
        """Exit without a restart, because klamm cannot run the container."""
        self.error = str(error)
        self.warn(self.error)
        self.exit(1)

    def exit(self, exit_code: int, *, restarts: bool = False) -> None:
        """Begin to stop the container. Unlike `stop`, its own programs can call this."""
        self._exiting = spawn(self.stop(exit_code, restarts=restarts), f"stop the container {self.name}")

    async def start_node(self, node: Node, *, is_first: bool = False) -> None:
        """Start a node. `is_first` keeps a restarted broker ahead of its registry in `nodes`."""
        self.nodes.insert(0 if is_first else len(self.nodes), node)
        on_config = partial(serve_host_clients, self) if self.host.options.advertises_localhost else None
        await node.start(self.ports, partial(self.output.write, STDOUT), self.end_with_node, on_config)
        for line in tool_lines(node, self.ports.published):
            self.log(line)
            self.host.tell(self, line)

    def end_with_node(self, failure: str) -> None:
        """Exit, because a node has stopped by itself. `failure` is "" after a clean stop."""
        exit_code = 0
        if failure:
            exit_code = 1
            self.warn(f"the node has failed: {failure}")
        self.exit(exit_code, restarts=self._wants_restart(exit_code))

    async def stop_node(self, node: Node, *, is_clean: bool) -> None:
        await node.stop(is_clean=is_clean)
        self.nodes.remove(node)
        self.reports += filter(None, [node.report])
        self.has_served |= node.has_served

    def broker(self, spec: ClusterSpec, environ: Mapping[str, str]) -> Node:
        """Return the node for the container's broker, with the options of `klamm testcontainers` applied."""
        options = self.host.options
        spec = spec._replace(profile=options.profile or spec.profile, settings={**spec.settings, **options.overrides})
        return Node(with_tools(spec, environ, options), environ)

    def set_ready(self) -> None:
        """Declare that all of the container's services listen."""
        self._is_polling = False
        self.is_ready = True
        self.open_ports |= self.ports.used
        self.ports.reject_on_unused(self.warn)
        self._settled.set()

    async def sleep(self, seconds: float) -> None:
        """Pause a start script. A short pause ends when a file is added, because the script is polling for one."""
        self._settled.set()
        self._is_polling = seconds <= 1 and not self.is_ready
        if not self._is_polling:
            await asyncio.sleep(seconds)
            return
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(self._file_added.wait(), seconds)

    async def on_new_file(self) -> None:
        """Let a script that waits for a file go on. Raises Refused if it fails right away."""
        if self._is_polling and self.status == RUNNING:
            self._settled.clear()
            self.wake()
            await self._settle()

    def wake(self) -> None:
        """End the short pause of a start script."""
        self._file_added.set()
        self._file_added = asyncio.Event()

    async def _settle(self) -> None:
        """Wait until the container serves, sleeps or exits, so that a failure reaches the test as an error."""
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(self._settled.wait(), _SETTLE_S)
        if self.error:
            await self.exited.wait()
            raise ApiError(400, self.error)

    # -- for the API --

    async def start(self, ports: Mapping[int, list[int]], main: Callable[[], Coroutine[Any, Any, int]]) -> None:
        """Publish `ports`, and run `main` until it returns the container's exit code."""

        async def run() -> None:
            exit_code = await main()
            self.exit(exit_code, restarts=self._wants_restart(exit_code))

        async with self._changing:
            if self.is_removed:
                raise ApiError(404, f"No such container: {self.id}")
            if self.is_up:
                raise ApiError(304, "the container is already running")
            try:
                self.ports.publish(ports, self.warn)
            except OSError as error:
                self.ports.close()
                fixed = ", ".join(str(each) for numbers in ports.values() for each in numbers if each)
                raise ApiError(500, f"port is already allocated: {error.strerror} (publishing {fixed})") from None
            self.files.create_sources()
            self.status = RUNNING
            self.exit_code = 0
            self.error = ""
            self.started_s = now_s()
            if self.spec.health_check is not None:
                self.health = Health(self.spec.health_check, self.started_s)
            self.announce("start")
            self.exited.clear()
            self._settled.clear()
            self.background(run())
        await self._settle()

    async def stop(self, exit_code: int, *, restarts: bool = False) -> None:
        """Stop the container if it is running. With `KILLED`, its nodes do not shut down cleanly."""
        async with self._changing:
            if not self.is_up and self.status != RESTARTING:
                return
            self.is_ready = False
            tasks = list(self._tasks)
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
            await asyncio.gather(*(self.stop_node(node, is_clean=exit_code != KILLED) for node in self.nodes))
            await self.resources.aclose()
            self.ports.close()
            self.status = RESTARTING if restarts else EXITED
            self.exit_code = exit_code
            self._end_run()
        self.host.on_exit(self)

    def _end_run(self) -> None:
        self.finished_s = now_s()
        self.open_ports = set()
        self.zookeeper = ""
        self._is_polling = False
        self.stdin = asyncio.StreamReader()
        self.is_stdin_attached = False
        if self.health is not None:
            self.health.status = HealthStatus.UNHEALTHY
        self.output.end()
        self.exited.set()
        self._settled.set()
        self.announce("die", exitCode=str(self.exit_code))

    async def pause(self) -> None:
        async with self._changing:
            self._require(RUNNING)
            try:
                for node in self.nodes:
                    await node.pause()
            except Refused:
                for node in self.nodes:
                    node.resume()
                raise
            self.status = PAUSED
            self.announce("pause")

    async def unpause(self) -> None:
        async with self._changing:
            self._require(PAUSED)
            for node in self.nodes:
                node.resume()
            self.status = RUNNING
            self.announce("unpause")

    def _require(self, status: str) -> None:
        if self.status != status:
            raise ApiError(409, f"container {self.id} is not {status}: it is {self.status}")
