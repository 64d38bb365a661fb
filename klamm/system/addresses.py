"""Formats and parses addresses: host:port, and id@host:port for quorum voters.

The `parse_` functions are for settings and follow Kafka's grammar (`Utils.HOST_PORT_PATTERN`): an optional scheme, and
IPv6 addresses in brackets. Hosts are not resolved.
"""

from __future__ import annotations

import errno
import re
import threading
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from typing import TYPE_CHECKING, Final

from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.system.port_map import Locators, PortMap

_HOST_PORT: Final = r"(?:[0-9a-zA-Z\-%._]*://)?\[?([0-9a-zA-Z\-%._:]*)\]?:([0-9]+)"
_HOST: Final = r"[0-9a-zA-Z\-%._:]*"
PORT_MAX: Final = 65535


class Address(NamedTuple):
    host: str
    port: int


class _Current(threading.local):
    port_map: PortMap | None = None
    locators: Mapping[str, Locators] = {}
    """By listener name, for the listeners whose clients may be outside the container."""


CURRENT: Final = _Current()
"""Has the calling thread's `port_map`, which is None outside a container of `klamm testcontainers`."""


def real_address(host: str, port: int) -> tuple[str, int]:
    """Return the address to which the calling thread must connect. Raises OSError."""
    return (host, port) if CURRENT.port_map is None else CURRENT.port_map.address(host, port)


def address_text(host: str, port: int | str) -> str:
    """Format an address as `host:port`, with brackets around an IPv6 address."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def split_address(text: str) -> tuple[str, int]:
    """Return the host and port of "host:9092" or "[::1]:9092". Raises ValueError if the port is not a number."""
    host, port = address_parts(text)
    return host, int(port)


def address_parts(text: str) -> tuple[str, str]:
    """Split an address like `split_address`, but leave the port unchecked. Without a colon, the host is empty."""
    host, _, port = text.rpartition(":")
    return host.strip("[]"), port


def parse_address(text: str) -> Address | None:
    """Parse `host:port`. Return None if it is invalid."""
    match = re.fullmatch(_HOST_PORT, text)
    if match is None:
        return None
    port = int(match[2])
    return Address(match[1], port) if port <= PORT_MAX else None


def is_loopback(host: str) -> bool:
    """Return whether only this machine can reach a listener on `host`."""
    return host.strip("[]").lower() in ("localhost", "::1") or re.fullmatch(r"127(\.\d+){3}", host) is not None


def is_host(text: str) -> bool:
    """Return whether `text` contains only characters that are allowed in host names and IP addresses."""
    return re.fullmatch(_HOST, text) is not None


def parse_voters(entries: Iterable[str]) -> dict[int, Address] | None:
    """Parse the `id@host:port` entries of controller.quorum.voters. Return None if any entry is invalid."""
    voters: dict[int, Address] = {}
    for entry in entries:
        node_id, separator, rest = entry.partition("@")
        address = parse_address(rest)
        if not separator or address is None or re.fullmatch(r"[+-]?[0-9]+", node_id, re.ASCII) is None:
            return None
        voters[int(node_id)] = address
    return voters


@contextmanager
def port_chosen_by(option: str) -> Iterator[None]:
    """Add `option` as the way out to the error for a port that is in use."""
    try:
        yield
    except OSError as error:
        if error.errno != errno.EADDRINUSE:
            raise
        raise OSError(error.errno, f"{error.strerror}; choose another port with {option}") from None
