"""The address at which a client has reached a listener on all interfaces.

Such a listener has no single address that suits all clients, so each client learns the one that it has connected to.
Port mappings of containers are an exception: the container sees a connection from its host to an address that often
exists only inside. The host itself reaches the mapped port at localhost, which is the registered address.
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
    """The reached addresses of the clients of one node. `mapped_from`: see `port_mapping_sources`."""

    def __init__(self, node_id: int, mapped_from: frozenset[str] | None = None) -> None:
        self._node_id, self._mapped_from = node_id, mapped_from

    def of(self, transport: asyncio.BaseTransport | None) -> ReachedAddress | None:
        """The address of a connection on this side; None if clients should get the registered address."""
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
        return ReachedAddress(self._node_id, host + _scope(local), local[1])


def _scope(address: tuple[Any, ...]) -> str:
    """The zone of a link-local IPv6 address, as `%eth0`: without it no client can connect to the address."""
    scope_id = address[3] if len(address) > 3 else 0
    try:
        return f"%{socket.if_indextoname(scope_id)}" if scope_id else ""
    except OSError:  # the interface has just gone
        return ""


def port_mapping_sources(disk: Disk) -> frozenset[str] | None:
    """The addresses from which the host of this container connects: its default gateways. None: not in a container."""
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
