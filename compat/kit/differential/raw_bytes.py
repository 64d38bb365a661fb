"""Sends arbitrary bytes on a new connection, and collects the frames that come back."""

from __future__ import annotations

import socket
import struct
import time
from typing import Final

from compat.kit.differential.step import CLOSED
from klamm.system.addresses import split_address

_AFTER_FRAME_S: Final = 0.3
_BYTES_MAX: Final = 1 << 20
_SECONDS_MAX: Final = 10.0


def exchange_bytes(address: str, data: bytes, half_close: bool, wait_s: float) -> tuple[list[bytes], str]:
    """Return the frames that the server sends, and whether the connection is then "open" or "closed"."""
    received, end = bytearray(), "open"
    deadline = time.monotonic() + _SECONDS_MAX
    with socket.create_connection(split_address(address), timeout=wait_s) as connection:
        try:
            connection.sendall(data)
            if half_close:
                connection.shutdown(socket.SHUT_WR)
            while len(received) < _BYTES_MAX and time.monotonic() < deadline:
                if not (part := connection.recv(1 << 16)):
                    end = CLOSED
                    break
                received += part
                connection.settimeout(_AFTER_FRAME_S)
        except TimeoutError:
            pass
        except OSError:
            end = CLOSED
    return _frames(bytes(received)), end


def _frames(data: bytes) -> list[bytes]:
    frames, position = [], 0
    while position + 4 <= len(data):
        end = position + 4 + struct.unpack_from(">I", data, position)[0]
        if end > len(data):
            break
        frames.append(data[position + 4 : end])
        position = end
    return frames
