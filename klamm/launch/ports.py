"""Reserves ports for a cluster, from before its nodes start until it ends.

Nodes must know each other's ports before they listen, and keep them when they are restarted. A second bound socket
reserves each port; it never listens, so connections to a stopped node are refused.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable

from klamm.runtime.network import Listening, TcpNetwork, TlsContext
from klamm.system.tcp import TcpListening, cannot_listen


class HeldPorts(TcpNetwork):
    """Reserved ports of one host, and a network on which nodes can listen on them."""

    def __init__(self, host: str) -> None:
        self._host = host
        self._holders: dict[int, socket.socket] = {}

    def hold(self, port: int = 0) -> int:
        """Reserve a port, or any free one for 0. Returns it. Raises OSError."""
        if port:
            _bound(self._host, port, is_shared=False).close()  # fails if another process uses the port
        holder = _bound(self._host, port)
        held: int = holder.getsockname()[1]
        self._holders[held] = holder
        return held

    def release(self) -> None:
        """Release all ports."""
        for holder in self._holders.values():
            holder.close()
        self._holders.clear()

    async def listen(
        self,
        factory: Callable[[], asyncio.BaseProtocol],
        host: str,
        port: int,
        *,
        is_serving: bool = True,
        tls: TlsContext | None = None,
    ) -> Listening:
        if port not in self._holders:
            return await super().listen(factory, host, port, is_serving=is_serving, tls=tls)
        listening = TcpListening([_bound(self._host, port)], factory, self.backlog, tls)
        if is_serving:
            await listening.serve()
        return listening


def _bound(host: str, port: int, *, is_shared: bool = True) -> socket.socket:
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    bound = socket.socket(
        family, socket.SOCK_STREAM, socket.IPPROTO_TCP
    )  # for TCP_NODELAY, as in `klamm/system/tcp.py`
    try:
        # Without SO_REUSEPORT, another process can take the port before the node listens.
        if is_shared and hasattr(socket, "SO_REUSEPORT"):
            bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        bound.setblocking(False)
        bound.bind((host, port))
    except OSError as error:
        bound.close()
        raise cannot_listen((host, port), error) from None
    except BaseException:
        bound.close()
        raise
    return bound
