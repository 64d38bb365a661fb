"""A node's interface for listening and connecting. Simulations and tests can pass their own implementation."""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
from collections.abc import Callable, Collection, Iterable, Iterator
from typing import TYPE_CHECKING, Protocol

from klamm.system.addresses import CURRENT, real_address
from klamm.system.shared_process import keep_from_forks
from klamm.system.tcp import BACKLOG, LOOPBACK_HOSTS, TcpListening, bind, not_a_host, port_of

if TYPE_CHECKING:
    import ssl

    from klamm.system.port_map import PortMap

TlsContext = Callable[[], "ssl.SSLContext"]


class Listening(Protocol):
    """An open listening socket."""

    @property
    def port(self) -> int:
        """The bound port, even if port 0 was requested."""
        ...

    async def serve(self) -> None:
        """Start accepting connections after `listen(is_serving=False)`. Raises OSError."""
        ...

    def pause(self) -> None:
        """Accept no connections until `resume`. Clients wait in the backlog."""
        ...

    def resume(self) -> None: ...

    def adopt(self, transport: asyncio.Transport) -> None:
        """Treat a connection of an earlier listening socket as one that this socket has accepted."""
        ...

    async def close(self) -> None:
        """Stop listening. Existing connections stay open."""
        ...


class Network(Protocol):
    """The network of one node."""

    async def listen(
        self,
        factory: Callable[[], asyncio.BaseProtocol],
        host: str,
        port: int,
        *,
        is_serving: bool = True,
        tls: TlsContext | None = None,
    ) -> Listening:
        """Listen on an address, and create a protocol with `factory` for each connection. Raises OSError.

        With `is_serving=False`, the port is only bound. `tls` returns the TLS context for a new connection, or is None
        for plaintext. Each protocol gets `connection_lost`, even if its connection fails before `connection_made`.
        """
        ...

    async def connect(self, factory: Callable[[], asyncio.BaseProtocol], host: str, port: int) -> None:
        """Connect to an address; `connection_made` is called before this returns. Raises OSError."""
        ...


async def check_port(network: Network, host: str, port: int) -> None:
    """Raise the OSError with which listening on the address would fail. Port 0 is checked only for its host."""
    if port or host not in LOOPBACK_HOSTS:
        listening = await network.listen(asyncio.Protocol, host, port, is_serving=False)
        await listening.close()


class TcpNetwork:
    """Real TCP on the running event loop. `tls` is the context for outgoing connections."""

    backlog = BACKLOG
    tls: ssl.SSLContext | None = None
    held_ports: Collection[int] = ()
    """Ports that other sockets, in this process or its parent, keep reserved for the node."""
    port_map: PortMap | None = None
    """The ports of a container to listen on. By default they are those of the calling thread, if it has any."""

    async def listen(
        self,
        factory: Callable[[], asyncio.BaseProtocol],
        host: str,
        port: int,
        *,
        is_serving: bool = True,
        tls: TlsContext | None = None,
    ) -> Listening:
        taken: list[int] = []
        if (port_map := self.port_map or CURRENT.port_map) is None:
            sockets = await bind(host, port, is_shared=port in self.held_ports, on_in_use=taken.append)
            port = port_of(sockets[0])
        else:
            port, sockets = port_map.sockets(port)
        listening = TcpListening(sockets, factory, self.backlog, tls)
        listening.port, listening.is_ipv6_taken = port, bool(taken)
        if is_serving:
            try:
                await listening.serve()
            except OSError:
                await listening.close()
                raise
        return listening

    async def connect(self, factory: Callable[[], asyncio.BaseProtocol], host: str, port: int) -> None:
        loop = asyncio.get_running_loop()
        try:
            first_protocol = factory if self.tls is None else asyncio.Protocol
            transport, _ = await loop.create_connection(first_protocol, *real_address(host, port))
            if not transport.is_closing():
                keep_from_forks(transport.get_extra_info("socket"))
            if self.tls is not None:
                await _encrypt(transport, factory, self.tls, host)
        except UnicodeError:
            raise not_a_host(host) from None


async def _encrypt(
    transport: asyncio.Transport, factory: Callable[[], asyncio.BaseProtocol], tls: ssl.SSLContext, host: str
) -> None:
    """Do the TLS handshake on a new connection, and then give it a protocol. Raises OSError.

    This is a step of its own because uvloop's `create_connection(ssl=...)`, if it is cancelled just as the handshake
    fails, logs the failure with a traceback.
    """
    encrypted = None
    try:
        if not transport.is_closing():
            loop = asyncio.get_running_loop()
            encrypted = await loop.start_tls(transport, asyncio.Protocol(), tls, server_hostname=host)
        if encrypted is None or encrypted.is_closing():
            raise ConnectionResetError("the connection was closed during the TLS handshake")
    except BaseException:
        transport.abort()
        raise
    encrypted.set_protocol(protocol := factory())
    protocol.connection_made(encrypted)


def can_outlive_listener(transport: asyncio.BaseTransport | None) -> bool:
    """Return whether a connection can stay open while its listener's port is bound again.

    That is not possible on Windows, where an open connection keeps the port in use.
    """
    return os.name == "posix" and transport is not None and transport.get_extra_info("socket") is not None


@contextlib.contextmanager
def kept_open(transports: Iterable[asyncio.BaseTransport]) -> Iterator[None]:
    """Keep these transports' sockets open until the end of the block, even if the transports are closed.

    This duplicates the sockets, on the systems where that is possible.
    """
    with contextlib.ExitStack() as copies:
        for transport in filter(can_outlive_listener, transports):
            own = transport.get_extra_info("socket")
            with contextlib.suppress(OSError):  # already closed, or out of descriptors
                copies.enter_context(keep_from_forks(socket.fromfd(own.fileno(), own.family, own.type)))
        yield


class TlsClientNetwork(TcpNetwork):
    """TCP, with TLS for outgoing connections. `context` has the certificates."""

    def __init__(self, context: ssl.SSLContext) -> None:
        self.tls = context
