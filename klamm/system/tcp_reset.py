"""Ends a TCP connection with a reset."""

from __future__ import annotations

import socket
import struct
from contextlib import suppress
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    import asyncio

_RESET_ON_CLOSE: Final = struct.pack("ii", 1, 0)
"""A `struct linger` that is enabled with a timeout of 0, so that closing sends a TCP reset."""


def reset(transport: asyncio.Transport) -> None:
    """Reset a connection, discarding the data that the kernel has not sent yet."""
    if (connection := transport.get_extra_info("socket")) is not None:
        with suppress(OSError):  # the other end has reset it already
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET_ON_CLOSE)
    transport.abort()
