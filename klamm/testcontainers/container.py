"""A container that klamm imitates: its state, and how it starts, pauses and stops."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Coroutine, Iterable, Mapping
from functools import partial
from pathlib import Path
from typing import Any, Final, Protocol

from klamm.launch.spec import ClusterSpec
from klamm.runtime.tasks import spawn
from klamm.system import real_time
from klamm.testcontainers.cleaner import Cleaner
from klamm.testcontainers.errors import ApiError, Refused
from klamm.testcontainers.files import Files
from klamm.testcontainers.nodes import Node
from klamm.testcontainers.output import STDERR, STDOUT, Output
from klamm.testcontainers.ports import Ports

CREATED, RUNNING, PAUSED, EXITED = "created", "running", "paused", "exited"
TERMINATED: Final = 143
KILLED: Final = 137
LOCAL_NAMES: Final = ("localhost", "127.0.0.1", "0.0.0.0", "::1", "::", "")
_SETTLE_S: Final = 2.0
"""How long a request waits for the container's next step. A node may need other containers before it can serve."""


class Host(Protocol):
    """What a container needs from the endpoint."""

    cleaner: Cleaner
    profile: str | None
    overrides: Mapping[str, str]
    """The settings that the user has given for all brokers."""

    def peers(self, container: Container) -> Iterable[tuple[Container, Iterable[str]]]:
        """Return the running containers that `container` can reach, each with its host names."""
        ...

    def tell(self, container: Container, text: str) -> None:
        """Print a line about a container for the user."""
        ...

    def on_exit(self, container: Container) -> None: ...


class Container:
    """One container. `config` is the body of the request that created it."""

    def __init__(self, host: Host, identity: tuple[str, str, str], config: Mapping[str, Any], folder: Path) -> None:
        """`identity` has the container's id, name and IP address."""
        self.host, self.config = host, config
        self.id, self.name, self.ip = identity
        self.hostname: str = config.get("Hostname") or self.id[:12]
        self.options: Mapping[str, Any] = config.get("HostConfig") or {}
        self.environ = dict(each.split("=", 1) for each in config.get("Env") or () if "=" in each)
        self.networks: dict[str, list[str]] = {}
        """The container's aliases in each of its networks, by the network's name."""
        self.files, self.output = Files(folder / self.id), Output()
        self.ports = Ports(self._reachable, is_on_host=self.options.get("NetworkMode") == "host")
        self.status, self.exit_code, self.error, self.health = CREATED, 0, "", ""
        self.created_s, self.started_s, self.finished_s = real_time.time_ns() / 1e9, 0.0, 0.0
        self.is_restarting = False
        self.nodes: list[Node] = []
        self.reports: list[str] = []
        """The reports of the nodes that have stopped."""
        self.has_served = False
        """Whether a node that has stopped had received a request."""
        self.formatted_id = ""
        """The cluster id that a script has given to `kafka-storage format`."""
        self.is_initialized = False
        """Whether the scripts for the first startup have run."""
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
        self._settled, self._file_added = asyncio.Event(), asyncio.Event()
        self._is_polling = self._is_ready = False

    @property
    def is_up(self) -> bool:
        return self.status in (RUNNING, PAUSED)

    def _reachable(self) -> dict[str, Ports]:
        peers = {name.lower(): peer.ports for peer, names in self.host.peers(self) for name in names}
        return peers | dict.fromkeys((*LOCAL_NAMES, self.hostname.lower()), self.ports)

    def find(self, host_name: str) -> Container | None:
        """Return the running container that a host name leads to."""
        ports = self._reachable().get(host_name.lower())
        return next((peer for peer, _ in [(self, ()), *self.host.peers(self)] if peer.ports is ports), None)

    # -- for the container's programs --

    def log(self, text: str) -> None:
        self.output.write(STDOUT, f"{text}\n".encode())

    def warn(self, text: str) -> None:
        """Write a line to the container's log, and print it for the user."""
        self.output.write(STDERR, f"klamm: {text}\n".encode())
        self.host.tell(self, text)

    def background(self, work: Coroutine[Any, Any, Any]) -> asyncio.Task[Any]:
        """Run `work` until the container stops. If it raises Refused, the container exits."""
        self._tasks.add(task := spawn(self._guarded(work), f"run the container {self.name}", self._fail))
        task.add_done_callback(self._tasks.discard)
        return task

    async def _guarded(self, work: Coroutine[Any, Any, Any]) -> Any:
        try:
            return await work
        except Refused as error:
            self._fail(error)

    def _fail(self, error: Exception) -> None:
        self.error = str(error)
        self.warn(self.error)
        self.exit(1)

    def exit(self, exit_code: int) -> None:
        """Begin to stop the container. Unlike `stop`, its own programs can call this."""
        self._exiting = spawn(self.stop(exit_code), f"stop the container {self.name}")

    async def start_node(self, node: Node) -> None:
        self.nodes.append(node)
        await node.start(self.ports, partial(self.output.write, STDOUT))

    async def stop_node(self, node: Node, *, is_clean: bool) -> None:
        await node.stop(is_clean=is_clean)
        self.nodes.remove(node)
        self.reports += filter(None, [node.report])
        self.has_served |= node.has_served

    def broker(self, spec: ClusterSpec, environ: Mapping[str, str]) -> Node:
        """Return the node for the container's broker, with the options of `klamm testcontainers` applied."""
        settings = {**spec.settings, **self.host.overrides}
        return Node(spec._replace(profile=self.host.profile or spec.profile, settings=settings), environ)

    def set_ready(self) -> None:
        """Declare that all of the container's services listen."""
        self._is_polling, self._is_ready = False, True
        self.open_ports |= self.ports.used
        self.ports.reject_on_unused()
        self._settled.set()

    async def sleep(self, seconds: float) -> None:
        """Pause a start script. A short pause ends when a file is added, because the script is polling for one."""
        self._settled.set()
        self._is_polling = seconds <= 1 and not self._is_ready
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
            self.exit(await main())

        async with self._changing:
            if self.is_up:
                raise ApiError(304, "the container is already running")
            try:
                self.ports.publish(ports)
            except OSError as error:
                self.ports.close()
                raise ApiError(500, f"port is already allocated: {error.strerror}") from None
            self.status, self.exit_code, self.error, self.started_s = RUNNING, 0, "", real_time.time_ns() / 1e9
            self.exited.clear()
            self._settled.clear()
            self.background(run())
        await self._settle()

    async def stop(self, exit_code: int) -> None:
        """Stop the container if it is running. With `KILLED`, its nodes do not shut down cleanly."""
        async with self._changing:
            if not self.is_up:
                return
            tasks = list(self._tasks)
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
            await asyncio.gather(*(self.stop_node(node, is_clean=exit_code != KILLED) for node in self.nodes))
            await self.resources.aclose()
            self.ports.close()
            self.open_ports, self.zookeeper, self._is_polling, self._is_ready = set(), "", False, False
            self.status, self.exit_code, self.finished_s = EXITED, exit_code, real_time.time_ns() / 1e9
            self.output.end()
            self.exited.set()
            self._settled.set()
        self.host.on_exit(self)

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

    async def unpause(self) -> None:
        async with self._changing:
            self._require(PAUSED)
            for node in self.nodes:
                node.resume()
            self.status = RUNNING

    def _require(self, status: str) -> None:
        if self.status != status:
            raise ApiError(409, f"container {self.id} is not {status}: it is {self.status}")
