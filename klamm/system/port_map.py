"""Lets a thread use ports and host names that exist only inside a container of `klamm testcontainers`.

A node in such a container keeps the listeners of its settings, such as port 9092 and the host `kafka`. Its port map
says which loopback sockets stand for them. `addresses.CURRENT` has the port map of the calling thread.
"""

from __future__ import annotations

import errno
from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    import asyncio
    import socket
    from collections.abc import Mapping

    from klamm.kproto.request import Locator


class PortMap(Protocol):
    """The ports of one container, and those of the containers that it can reach."""

    def sockets(self, port: int) -> tuple[int, list[socket.socket]]:
        """Return the container's port and its listening sockets, which the caller closes. Port 0 is a free port."""
        ...

    def address(self, host: str, port: int) -> tuple[str, int]:
        """Return the real address for an address inside the container. Raises OSError if it leads nowhere."""
        ...


class Locators(Protocol):
    """Decides which addresses of the brokers each client of one listener gets."""

    def of(self, transport: asyncio.BaseTransport | None) -> Locator | None:
        """Return None if the client should get the registered addresses."""
        ...


def look_up(addresses: Mapping[str, int], host: str, port: int) -> tuple[str, int]:
    """Find `host:port` in a table of loopback ports. Any other address is refused, even one of this machine."""
    if (real := addresses.get(f"{host.lower()}:{port}")) is None:
        raise ConnectionRefusedError(errno.ECONNREFUSED, "none of klamm's containers listens there")
    return "127.0.0.1", real
