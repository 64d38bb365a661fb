"""Reserves free TCP ports for the brokers and controllers that tests start."""

from __future__ import annotations

import atexit
import socket
import sys


def free_port() -> int:
    """Return a free TCP port on 127.0.0.1.

    On Linux, a socket that never listens stays bound to the port until this process exits, so that no other program
    gets it. Connections are refused until a node listens on the port.
    """
    holder = socket.socket()
    # On Linux, a second socket can bind the port if both set this option. klamm and Kafka set it.
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind(("127.0.0.1", 0))
    port: int = holder.getsockname()[1]
    if sys.platform == "linux":
        atexit.register(holder.close)
    else:
        holder.close()
    return port
