"""Chooses the ports of a cluster: nodes must know each other's ports before they listen.

A cluster in a test also keeps its ports while a node is stopped. A second bound socket reserves each port; it never
listens, so connections to a stopped node are refused.
"""

from __future__ import annotations

import asyncio
import logging
import os
import socket
from collections import deque
from collections.abc import Callable, Collection
from typing import Final

from klamm.log.disk.disk import RealDisk
from klamm.runtime.network import Listening, TcpNetwork, TlsContext
from klamm.server.config.addresses import PORT_MAX
from klamm.server.config.profiles import DEFAULT_HOST
from klamm.system.calls import SYSTEM
from klamm.system.tcp import TcpListening, cannot_listen, not_a_host

log = logging.getLogger(__name__)

_KEPT_PORT_FILE: Final = "klamm.port"
_chosen_ports: Final = deque[int](maxlen=1000)


class Ports:
    """The ports of one cluster. With `is_holding` they are reserved until `release`."""

    def __init__(self, *, is_holding: bool) -> None:
        self.is_holding = is_holding
        self._holders: dict[int, socket.socket] = {}

    @property
    def held(self) -> list[int]:
        return list(self._holders)

    def take(self, host: str, port: int = 0) -> int:
        """Take a port, or any free one for 0, and return it. Raises OSError if it is in use."""
        if port:
            _bound(host, port, is_shared=False).close()
            _chosen_ports.append(port)
        if not self.is_holding:
            return port or free_ports(1, host)[0]
        holder = _bound(host, port, is_shared=True)
        port = int(holder.getsockname()[1])
        self._holders[port] = holder
        return port

    def release(self) -> None:
        for holder in self._holders.values():
            holder.close()
        self._holders.clear()


class NetworkWithHeldPorts(TcpNetwork):
    """A network on which a node can listen on the ports that `Ports` holds, in this process or in its parent."""

    def __init__(self, held: Collection[int]) -> None:
        self._held = held

    async def listen(
        self,
        factory: Callable[[], asyncio.BaseProtocol],
        host: str,
        port: int,
        *,
        is_serving: bool = True,
        tls: TlsContext | None = None,
    ) -> Listening:
        if port not in self._held:
            return await super().listen(factory, host, port, is_serving=is_serving, tls=tls)
        listening = TcpListening([_bound(host, port, is_shared=True)], factory, self.backlog, tls)
        if is_serving:
            await listening.serve()
        return listening


class KeptPort:
    """The port of `--port 0` in the directory of a single node, so that clients find it again after a restart.

    `port` is that of the last such start; 0 if there was none. Kafka ignores the file.
    """

    def __init__(self, log_directory: str) -> None:
        self._path = os.path.join(log_directory, _KEPT_PORT_FILE)
        self.port = 0
        try:
            text = RealDisk().read(self._path).decode("latin-1").strip()
        except OSError:
            return
        if text.isdecimal() and int(text) <= PORT_MAX:
            self.port = int(text)

    def keep(self, port: int) -> None:
        """Keep the port of a node that has started."""
        if port == self.port:
            return
        if self.port:
            log.info("listening on port %d: port %d of the last start is in use", port, self.port)
        try:
            RealDisk().write_atomic(self._path, f"{port}\n".encode())
        except OSError as error:
            log.warning("the next start can have another port: cannot write %s: %s", self._path, error)


def is_free(host: str, port: int) -> bool:
    """Whether a node can listen on the port."""
    try:
        _bound(host, port, is_shared=False).close()
    except OSError:
        return False
    return True


def free_ports(count: int, host: str = DEFAULT_HOST) -> list[int]:
    """TCP ports that are free now. The last ones that were chosen are left out: their nodes may not listen yet."""
    probes, ports = [], list[int]()
    try:
        while len(ports) < count:
            probes.append(_bound(host, 0, is_shared=False))
            if (port := int(probes[-1].getsockname()[1])) not in _chosen_ports:
                ports.append(port)
                _chosen_ports.append(port)
        return ports
    finally:
        for probe in probes:
            probe.close()


def _bound(host: str, port: int, *, is_shared: bool) -> socket.socket:
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    bound = socket.socket(family, socket.SOCK_STREAM, socket.IPPROTO_TCP)  # asyncio needs it to set TCP_NODELAY
    try:
        SYSTEM.prepare_binding(bound, is_shared)  # otherwise another process can take the port before the node listens
        bound.setblocking(False)
        bound.bind((host, port))
    except (OSError, TypeError) as error:  # TypeError: the name of the host cannot be encoded
        bound.close()
        raise cannot_listen((host, port), error) if isinstance(error, OSError) else not_a_host(host) from None
    return bound
