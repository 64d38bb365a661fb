"""The ports of a container, as listening sockets on loopback."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import threading
from collections.abc import Callable, Mapping, Sequence

from klamm.launch.ports import Ports as Reservations
from klamm.server.config.sources.profiles import DEFAULT_HOST
from klamm.system.port_map import look_up
from klamm.system.tcp import BACKLOG, bind_loopback, port_of

HOST_ALIASES = ("host.docker.internal", "host.containers.internal")
_HOST_NAMES = ("localhost", DEFAULT_HOST)
_REJECT_S = 1
"""How long a connection to an unused port stays open.

Spring Boot waits until no published port closes at once, including one that klamm lacks, such as that of JMX.
"""


class Ports:
    """A container's `PortMap`. Its node calls `sockets` and `address` on another thread.

    A published port accepts connections as soon as the container starts, as with Docker. The connections wait in the
    backlog until the node listens.
    """

    def __init__(
        self,
        reachable: Callable[[], Mapping[str, Ports]],
        host_ports: Callable[[], Mapping[int, int]],
        *,
        is_on_host: bool,
    ) -> None:
        """`reachable` returns the ports of each host name, and `host_ports` the `served_on_host` of all containers.

        With `is_on_host`, every port keeps its number.
        """
        self._reachable = reachable
        self._host_ports = host_ports
        self._is_on_host = is_on_host
        self._lock = threading.Lock()
        self._sockets: dict[int, list[socket.socket]] = {}
        self._separated: set[int] = set()
        self._private: dict[int, list[socket.socket]] = {}
        """The sockets to which containers connect in place of a separated port's published ones."""
        self._unused: list[socket.socket] = []
        self._reported: set[int] = set()
        """The unused ports about which the user has been warned."""
        self._reservations = Reservations(is_for_test=True)
        self._random: dict[int, int] = {}
        """The random ports on this machine, by the container's port."""
        self.published: dict[int, list[int]] = {}
        """The ports on this machine, by the container's port. A stopped container remembers them."""
        self.advertises_machine = False
        """Whether the broker advertises this machine for a published port, where Kafka would name its container."""
        self.used: set[int] = set()
        """The container's ports on which a node or a service listens."""

    def publish(self, wanted: Mapping[int, Sequence[int]], warn: Callable[[str], None]) -> None:
        """Open the ports on this machine for each of the container's ports. Raises OSError.

        0 stands for a random port, and may occur once for each of the container's ports.
        """

        def on_in_use(number: int) -> None:
            warn(f"another program has [::1]:{number}, and clients of localhost may reach it: use 127.0.0.1:{number}")

        self.published = {}
        for port, numbers in wanted.items():
            self.published[port] = []
            for number in numbers:
                sockets = _listening(number, on_in_use) if number else self._listening_at_random(port, warn, on_in_use)
                self._sockets.setdefault(port, []).extend(sockets)
                self.published[port].append(port_of(sockets[0]))

    def _listening_at_random(
        self, port: int, warn: Callable[[str], None], on_in_use: Callable[[int], None]
    ) -> list[socket.socket]:
        """Listen on a random port. After a restart it is the same one, because a start script may still advertise it.

        On Linux, the port stays reserved while the container is stopped, or another process could get it by chance.
        """
        earlier = self._random.get(port)
        if earlier is not None:
            try:
                return _listening(earlier, on_in_use)
            except OSError as error:
                reason = error.strerror
        number = self._reservations.take(DEFAULT_HOST)
        self._reservations.nodes_listen()  # on other systems, the reservation would block the listener
        sockets = _listening(number, on_in_use)
        self._random[port] = number
        if earlier is not None:
            warn(
                f"the container's port {port} has moved from {earlier} to {number} ({reason}). "
                "If its start script advertises the old port, create the container again"
            )
        return sockets

    def on_host(self, port: int) -> list[int]:
        """Return the ports on this machine that lead to one of the container's."""
        return [port] if self._is_on_host else self.published.get(port, [])

    def separate(self, port: int) -> None:
        """Give containers their own sockets for a published port, so that its server can tell them from others.

        All connections come from loopback, so only the port at which one arrives can show who has opened it.
        """
        with self._lock:
            self._separated.add(port)

    def sockets(self, port: int) -> tuple[int, list[socket.socket]]:
        with self._lock:
            if port not in self._sockets:
                sockets = _listening(port if self._is_on_host else 0)
                port = port or port_of(sockets[0])
                self._sockets[port] = sockets
            if port in self._separated and port not in self._private:
                self._private[port] = _listening(0)
            self.used.add(port)
            return port, [each.dup() for each in (*self._sockets[port], *self._private.get(port, ()))]

    def _for_containers(self, port: int) -> int:
        return port_of((self._private.get(port) or self._sockets[port])[0])

    def addresses(self) -> dict[str, int]:
        """Return the port on this machine for each `host:port` that the container can connect to."""
        table: dict[str, int] = {}
        for host, ports in self._reachable().items():
            with ports._lock:
                table |= {f"{host}:{port}": ports._for_containers(port) for port in ports.used}
            if ports.advertises_machine:
                for number, real in ports.served_on_host().items():
                    table |= {f"{name}:{number}": real for name in _HOST_NAMES}
        of_all = self._host_ports()
        # The broker may send its own tools to the address that it advertises to tests.
        local = of_all if self._is_on_host else self.served_on_host()
        published = {f"{host}:{number}": real for host in _HOST_NAMES for number, real in local.items()}
        published |= {f"{host}:{number}": real for host in HOST_ALIASES for number, real in of_all.items()}
        return published | table

    def served_on_host(self) -> dict[int, int]:
        """Return each port on this machine that leads to a service, with the one that containers use in its place."""
        with self._lock:
            return {number: self._for_containers(port) for port in self.used for number in self.on_host(port)}

    def address(self, host: str, port: int) -> tuple[str, int]:
        return look_up(self.addresses(), host, port)

    def reject_on_unused(self, warn: Callable[[str], None]) -> None:
        """Close each connection to a published port on which nothing listens, so that its client does not hang."""
        for port in self.published.keys() - self.used:
            for listening in self._sockets[port]:
                asyncio.get_running_loop().add_reader(listening, self._reject, port, listening, warn)
                self._unused.append(listening)

    def _reject(self, port: int, listening: socket.socket, warn: Callable[[str], None]) -> None:
        if port in self.used:  # the container has started another service
            asyncio.get_running_loop().remove_reader(listening)
            return
        with contextlib.suppress(OSError):
            connection, _ = listening.accept()
            asyncio.get_running_loop().call_later(_REJECT_S, self._hang_up, port, connection, warn)

    def _hang_up(self, port: int, connection: socket.socket, warn: Callable[[str], None]) -> None:
        """Close a connection, and warn if it has sent a request. Libraries probe every published port without one."""
        with connection, contextlib.suppress(OSError):
            connection.setblocking(False)
            if connection.recv(1) and self.used and port not in self._reported:
                self._reported.add(port)
                warn(
                    f"a client has used the published port {port_of(connection)}, but nothing listens on the "
                    f"container's port {port}. The container listens on {', '.join(map(str, sorted(self.used)))}"
                )

    def close(self) -> None:
        """Stop listening. The reservations last until `release`."""
        for listening in self._unused:
            asyncio.get_running_loop().remove_reader(listening)
        with self._lock:
            for sockets in (*self._sockets.values(), *self._private.values()):
                for listening in sockets:
                    listening.close()
            self._sockets, self._unused, self.used = {}, [], set()
            self._private, self._separated, self._reported = {}, set(), set()

    def release(self) -> None:
        self._reservations.release()


def _listening(port: int, on_in_use: Callable[[int], None] | None = None) -> list[socket.socket]:
    sockets = bind_loopback(port, is_shared=False, on_in_use=on_in_use)
    try:
        for each in sockets:
            each.setblocking(False)
            each.listen(BACKLOG)
    except OSError:
        for each in sockets:
            each.close()
        raise
    return sockets
