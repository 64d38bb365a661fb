"""Tells whether the peer of a Unix socket has read what was sent to it."""

from __future__ import annotations

import sys


def has_unread_data(fd: int) -> bool | None:
    """Return whether the peer has yet to read some of the sent data, or None if the system cannot tell."""
    if sys.platform != "linux":
        return None
    import fcntl
    import termios

    return any(fcntl.ioctl(fd, termios.TIOCOUTQ, bytes(4)))
