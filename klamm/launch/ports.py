"""Chooses the ports of a cluster: nodes must know each other's ports before they listen.

A cluster in a test also keeps its ports while a node is stopped. A second bound socket reserves each port; it never
listens, so connections to a stopped node are refused. macOS and the BSDs would drop them silently instead, so there the
ports are only reserved until the nodes listen.
"""

from __future__ import annotations

import logging
import os
import socket
import sys
from collections import deque
from typing import Final

from klamm.log.disk.disk import RealDisk
from klamm.server.config.addresses import PORT_MAX
from klamm.server.config.profiles import DEFAULT_HOST
from klamm.system.calls import SYSTEM
from klamm.system.shared_process import keep_from_forks
from klamm.system.tcp import LOOPBACK_HOSTS, bind_loopback, cannot_listen, not_a_host

log = logging.getLogger(__name__)

_KEPT_PORT_FILE: Final = "klamm.port"
_HOLDERS_REFUSE: Final = sys.platform in ("linux", "win32")
_chosen_ports: Final = deque[int](maxlen=1000)


class Ports:
    """The ports of one cluster. With `is_holding` they are reserved until `release`."""

    def __init__(self, *, is_holding: bool) -> None:
        self.is_holding = is_holding
        self._holders: dict[int, list[socket.socket]] = {}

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
        holders = _bound_like_a_listener(host, port, is_shared=True)
        port = int(holders[0].getsockname()[1])
        self._holders.setdefault(port, []).extend(holders)
        return port

    def nodes_listen(self) -> None:
        """All nodes have started."""
        if not _HOLDERS_REFUSE:
            self.release()

    def release(self) -> None:
        while self._holders:
            for holder in self._holders.popitem()[1]:
                holder.close()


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
    probes, ports = list[socket.socket](), list[int]()
    try:
        while len(ports) < count:
            probes += _bound_like_a_listener(host, 0, is_shared=False)
            if (port := int(probes[-1].getsockname()[1])) not in _chosen_ports:
                ports.append(port)
                _chosen_ports.append(port)
        return ports
    finally:
        for probe in probes:
            probe.close()


def _bound_like_a_listener(host: str, port: int, *, is_shared: bool) -> list[socket.socket]:
    if host in LOOPBACK_HOSTS:
        return bind_loopback(port, is_shared=is_shared)
    return [_bound(host, port, is_shared=is_shared)]


def _bound(host: str, port: int, *, is_shared: bool) -> socket.socket:
    bound = keep_from_forks(socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET))
    try:
        SYSTEM.prepare_binding(bound, is_shared)  # otherwise another process can take the port before the node listens
        bound.bind((host, port))
    except (OSError, TypeError) as error:  # TypeError: the name of the host cannot be encoded
        bound.close()
        raise cannot_listen((host, port), error) if isinstance(error, OSError) else not_a_host(host) from None
    return bound
