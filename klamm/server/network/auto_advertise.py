"""Advertises to each client the address at which it reached a listener that is bound to all interfaces.

This is needed because such a listener has no single address that works for all clients.

Container port mappings are an exception. A client on the container's host appears to connect to an address that often
exists only inside the container. That client really reaches the mapped port at localhost, so it gets the registered
address, which is localhost.
"""

from __future__ import annotations

import socket
from typing import TYPE_CHECKING, Any, Final

from klamm.kproto.request import ReachedAddress
from klamm.server.quotas.connection_quotas import canonical

if TYPE_CHECKING:
    import asyncio

    from klamm.log.disk.disk import Disk

_CONTAINER_MARKS: Final = ("/.dockerenv", "/run/.containerenv")
"""Files that Docker and Podman create in their containers."""
_NO_GATEWAY: Final = "0.0.0.0"


class ReachedAddresses:
    """Works out the address to advertise on each connection.

    `mapped_from` holds the addresses from which connections through a container's port mapping appear to come (see
    `port_mapping_sources`).
    """

    def __init__(self, node_id: int, mapped_from: frozenset[str] | None = None) -> None:
        self._node_id, self._mapped_from = node_id, mapped_from

    def of(self, transport: asyncio.BaseTransport | None) -> ReachedAddress | None:
        """Return the connection's local address, or None if the client should get the registered address."""
        local = None if transport is None else transport.get_extra_info("sockname")
        if not local:
            return None
        host = canonical(local[0])
        if not host:
            return None
        if self._mapped_from is not None and not host.startswith("127.") and host != "::1":
            peer = transport and transport.get_extra_info("peername")
            source = canonical(peer[0]) if peer else ""
            # Rootless port mappings connect from the address of the container itself.
            if source == host or source in self._mapped_from:
                return None
        _, port, *_ = local
        return ReachedAddress(self._node_id, host + _scope(local), port)


def _scope(address: tuple[Any, ...]) -> str:
    """Return the zone suffix of a link-local IPv6 address, such as `%eth0`, which clients need in order to connect."""
    scope_id = address[3] if len(address) > 3 else 0
    try:
        return f"%{socket.if_indextoname(scope_id)}" if scope_id else ""
    except OSError:  # the interface has just been removed
        return ""


def port_mapping_sources(disk: Disk) -> frozenset[str] | None:
    """Return the container's default gateways, or None outside a container.

    Connections from the container's host appear to come from these addresses.
    """
    if not any(map(disk.exists, _CONTAINER_MARKS)):
        return None
    gateways = set()
    for fields in _table(disk, "/proc/net/route"):
        if len(fields) > 7 and fields[1] == fields[7] == "00000000":
            gateways.add(socket.inet_ntop(socket.AF_INET, bytes.fromhex(fields[2])[::-1]))
    for fields in _table(disk, "/proc/net/ipv6_route"):
        if len(fields) > 4 and fields[1] == "00" and int(fields[4], 16):
            gateways.add(socket.inet_ntop(socket.AF_INET6, bytes.fromhex(fields[4])))
    return frozenset(gateways - {_NO_GATEWAY})


def _table(disk: Disk, path: str) -> list[list[str]]:
    try:
        return [line.split() for line in disk.read(path).decode().splitlines()]
    except OSError:
        return []
