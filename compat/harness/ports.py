"""Ports for nodes that the tests start."""

from __future__ import annotations

import atexit
import socket
import sys


def free_port() -> int:
    """A TCP port of 127.0.0.1 that no other program gets while this one runs.

    A socket that never listens stays bound to it: connections are refused until a node listens on the port.
    """
    holder = socket.socket()
    # On Linux, a second socket can bind the port if both have this option, as those of klamm and Kafka do.
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind(("127.0.0.1", 0))
    port: int = holder.getsockname()[1]
    if sys.platform == "linux":
        atexit.register(holder.close)
    else:
        holder.close()
    return port
