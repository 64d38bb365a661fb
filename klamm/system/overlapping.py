"""Finds another program that has a socket's port on an overlapping address, such as 0.0.0.0 for 127.0.0.1.

Linux refuses such a bind. macOS, the BSDs and Windows allow it, and give each connection to the more specific address.
So klamm on 127.0.0.1:9092 would silently take the local clients of a broker on 0.0.0.0:9092.

These systems do refuse a second bind of the same address, and closing connections do not count for that. So a probe
socket binds each overlapping address for a moment. It never listens or connects.
"""

from __future__ import annotations

import errno
import socket
import sys
from typing import Final

from klamm.system.calls import SYSTEM

_IS_WINDOWS: Final = sys.platform == "win32"
_WILDCARD: Final[dict[int, str]] = {socket.AF_INET: "0.0.0.0", socket.AF_INET6: "::"}
_LOOPBACK: Final[dict[int, str]] = {socket.AF_INET: "127.0.0.1", socket.AF_INET6: "::1"}


def refuse_overlap(bound: socket.socket, is_shared: bool) -> None:
    """Raise OSError if another socket has the port of `bound` on an overlapping address.

    The socket must be bound first. macOS refuses a bind if the closest match on the port is another user's socket, even
    an outgoing connection, and `bound` is a closer match than that.
    """
    host, port, *_ = bound.getsockname()
    if any(_is_taken(bound.family, other, port, is_shared) for other in _overlapping_hosts(bound.family, host)):
        raise OSError(errno.EADDRINUSE, "address already in use")


def _overlapping_hosts(family: int, host: str) -> set[str]:
    if host != _WILDCARD[family]:
        return {_WILDCARD[family]}
    if _IS_WINDOWS:  # an exclusive bind of the wildcard fails if any address has the port
        return set()
    return {_LOOPBACK[family], *interface_addresses(family)}


def interface_addresses(family: int) -> list[str]:
    """Return the network interfaces' addresses of one family.

    Resolving the machine's name is no substitute: it misses addresses, and can block for seconds on a Mac.
    """
    import psutil

    return [each.address for addresses in psutil.net_if_addrs().values() for each in addresses if each.family == family]


def _is_taken(family: int, host: str, port: int, is_shared: bool) -> bool:
    with socket.socket(family) as probe:
        if is_shared or not _IS_WINDOWS:  # an exclusive probe would conflict with every address, even klamm's own
            SYSTEM.prepare_binding(probe, is_shared)
        if family == socket.AF_INET6:
            probe.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        try:
            probe.bind((host, port))
        except OSError as error:
            # On macOS, EACCES only means that a port below 1024 needs root, unless the address is the wildcard.
            return error.errno == errno.EADDRINUSE or (_IS_WINDOWS and error.errno == errno.EACCES)
    return False
