"""Listening TCP sockets that stop accepting when file descriptors run low, leaving clients in the backlog.

A new descriptor gets the lowest free number, so an accepted connection's number shows how many descriptors are in use.
The last descriptors are reserved for files, because a node that cannot open a file loses a log directory.

On Windows, sockets are not file descriptors and the event loop cannot watch them, so a task awaits each new connection
instead.

A listener on 127.0.0.1 also accepts on ::1, because that is the first address of `localhost` on macOS and Windows.
"""

from __future__ import annotations

import asyncio
import errno
import logging
import os
import socket
import sys
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final

from klamm.system.addresses import address_text
from klamm.system.calls import SYSTEM
from klamm.system.shared_process import keep_from_forks

if TYPE_CHECKING:
    import ssl

log = logging.getLogger(__name__)

BACKLOG: Final = 511
"""The maximum number of connections that the system queues until they are accepted."""
_ACCEPTS_PER_TURN: Final = 64
"""The maximum number of connections accepted per event loop iteration, so that new clients do not delay
existing ones.
"""
_PORT_ATTEMPTS: Final = 20
_ANY_ADDRESS: Final = ("", "0.0.0.0", "::")
"""The wildcard hosts. As in Java, each of them binds both IPv4 and IPv6."""
_IPV4_LOOPBACK, _IPV6_LOOPBACK = "127.0.0.1", "::1"
LOOPBACK_HOSTS: Final = (_IPV4_LOOPBACK, "localhost")
"""The hosts for which both 127.0.0.1 and ::1 are bound."""
_IN_USE: Final = frozenset({errno.EADDRINUSE, errno.EACCES})
"""The errors that mean a port is in use.

Windows reports EACCES for a port that another program has bound exclusively.
"""
_ALLOWS_OVERLAP: Final = sys.platform != "linux"
"""Whether the system lets a socket bind 127.0.0.1 while another one listens on 0.0.0.0 with the same port."""

_RESERVED_DESCRIPTORS_MAX: Final = 4096
_SHORTAGES: Final = frozenset({errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM})
_RETRY_S: Final = 0.25
_WARN_INTERVAL_S: Final = 60.0
_Address = tuple[int, tuple[Any, ...]]
"""An address family and the argument for `bind`."""
_PAUSED, _SHORT = 1, 2
"""Bit flags for why accepting is paused: by the caller, or for lack of descriptors."""
_STANDARD_SOCKET: Final = socket.socket
"""Saved because gevent may replace `socket.socket` while a test's cluster runs."""


def descriptors_for_clients() -> int:
    """Return how many descriptors connections may use. A quarter of the limit, at most 4,096, is kept for files."""
    limit = SYSTEM.descriptor_limit()
    return limit - min(limit // 4, _RESERVED_DESCRIPTORS_MAX)


def not_a_host(host: str) -> OSError:
    """Build the OSError for an invalid host name.

    It replaces the UnicodeError that Python raises if a label of the name is empty or has more than 63 characters.
    """
    return OSError(errno.EADDRNOTAVAIL, f"{host!r} is not a valid host name")


class ExactHost(str):
    """A loopback or wildcard host that `bind` binds exactly as given.

    `bind` does not add the address of the other IP version, because another listener has the port there.
    """


def seen_from(listening_host: str, address: str) -> str:
    """Return a connection's address, mapping ::1 to 127.0.0.1 if the listener was configured for 127.0.0.1.

    This makes ACLs and quotas for 127.0.0.1 apply to every client that connects to `localhost`, whichever of the two
    addresses the client's resolver prefers.
    """
    return _IPV4_LOOPBACK if address == _IPV6_LOOPBACK and listening_host == _IPV4_LOOPBACK else address


async def bind(
    host: str, port: int, *, is_shared: bool = False, on_in_use: Callable[[int], None] | None = None
) -> list[socket.socket]:
    """Bind one socket to each address of `host`. All sockets get the same port, even if `port` is 0. Raises OSError.

    If `is_shared` is set, other sockets that are shared too can bind the same port. For `on_in_use`, see
    `bind_loopback`.
    """
    if host in LOOPBACK_HOSTS and not isinstance(host, ExactHost):
        return bind_loopback(port, is_shared=is_shared, on_in_use=on_in_use)
    if host in _ANY_ADDRESS and not isinstance(host, ExactHost):
        return bind_host(host, port, is_shared=is_shared)
    try:
        resolved = await asyncio.get_running_loop().getaddrinfo(
            str(host) or None, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE
        )
    except socket.gaierror as error:
        raise OSError(errno.EADDRNOTAVAIL, f"cannot listen on {address_text(host, port)}: {error.strerror}") from None
    except UnicodeError:
        raise not_a_host(host) from None
    addresses: list[_Address] = list(dict.fromkeys((family, address) for family, _, _, _, address in resolved))
    return _bind_one_port(host, port, addresses, is_shared)


def bind_host(host: str, port: int, *, is_shared: bool = False) -> list[socket.socket]:
    """Bind a host's address without an event loop, or both wildcard addresses for a wildcard. Raises OSError."""
    addresses: list[_Address] = [(socket.AF_INET6 if ":" in host else socket.AF_INET, (host, port))]
    if host in _ANY_ADDRESS:
        addresses = [(socket.AF_INET, ("0.0.0.0", port)), (socket.AF_INET6, ("::", port))]
    return _bind_one_port(host, port, addresses, is_shared)


def _bind_one_port(host: str, port: int, addresses: list[_Address], is_shared: bool) -> list[socket.socket]:
    for _ in range(_PORT_ATTEMPTS):
        try:
            return _bind_all(addresses, is_optional=host in _ANY_ADDRESS, is_shared=is_shared)
        except OSError as error:
            if port or len(addresses) == 1 or error.errno != errno.EADDRINUSE:
                raise
    raise OSError(errno.EADDRINUSE, f"no port is free on all addresses of {host or 'this host'}: choose a port")


def bind_loopback(port: int, *, is_shared: bool, on_in_use: Callable[[int], None] | None = None) -> list[socket.socket]:
    """Bind a socket to 127.0.0.1, and one to ::1 if possible. Raises OSError only for 127.0.0.1.

    Port 0 picks a port that is free on both. `on_in_use(port)` is called if another program has the port on ::1.
    """
    attempts_left = 1 if port else _PORT_ATTEMPTS
    while True:
        first = _bound(socket.AF_INET, (_IPV4_LOOPBACK, port), is_shared)
        chosen = port_of(first)
        try:
            return [first, _bound(socket.AF_INET6, (_IPV6_LOOPBACK, chosen), is_shared)]
        except OSError as error:
            if error.errno not in _IN_USE:
                return [first]
        attempts_left -= 1
        if not attempts_left:
            if on_in_use is not None:
                on_in_use(chosen)
            return [first]
        first.close()


def _warn_of_other_program(port: int) -> None:
    message = "another program has [::1]:%d, and clients of localhost may reach it: give them 127.0.0.1:%d, or stop it"
    log.warning(message, port, port)


def _bind_all(addresses: list[_Address], *, is_optional: bool, is_shared: bool) -> list[socket.socket]:
    """Bind a socket to each address. With `is_optional`, unsupported address families are skipped."""
    sockets: list[socket.socket] = []
    failure: OSError | None = None
    try:
        for family, (address, port, *rest) in sorted(addresses, key=lambda pair: pair[0]):
            chosen = port_of(sockets[0]) if sockets else port
            try:
                sockets.append(_bound(family, (address, port or chosen, *rest), is_shared))
            except OSError as error:
                if not is_optional or error.errno not in (errno.EAFNOSUPPORT, errno.EADDRNOTAVAIL):
                    raise
                failure = error
        if not sockets and failure is not None:
            raise failure
    except BaseException:
        for bound in sockets:
            bound.close()
        raise
    return sockets


def _bound(family: int, address: tuple[Any, ...], is_shared: bool) -> socket.socket:
    """Return a bound socket. For port 0 it retries, because macOS can pick one that is in use on another address."""
    _, port, *_ = address
    attempts_left = 1 if port else _PORT_ATTEMPTS
    while True:
        try:
            return _bound_once(family, address, is_shared)
        except OSError as error:
            attempts_left -= 1
            if not attempts_left or error.errno != errno.EADDRINUSE:
                raise


def _bound_once(family: int, address: tuple[Any, ...], is_shared: bool) -> socket.socket:
    host, *_ = address
    # Connections inherit the protocol number; asyncio needs it to set TCP_NODELAY.
    bound = keep_from_forks(socket.socket(family, socket.SOCK_STREAM, socket.IPPROTO_TCP))
    try:
        SYSTEM.prepare_binding(bound, is_shared)
        if family == socket.AF_INET6:
            bound.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        bound.bind(address)
        if _ALLOWS_OVERLAP:
            from klamm.system.overlapping import refuse_overlap

            refuse_overlap(bound, is_shared)
    except (OSError, TypeError) as error:  # TypeError: the host name cannot be encoded
        bound.close()
        raise cannot_listen(address, error) if isinstance(error, OSError) else not_a_host(host) from None
    return bound


def _as_standard_socket(accepted: socket.socket) -> socket.socket:
    """Move a connection into a socket of the standard class.

    uvloop closes any other kind of socket twice. By the second time, the descriptor may belong to another thread.
    """
    if type(accepted) is _STANDARD_SOCKET:
        return accepted
    return _STANDARD_SOCKET(accepted.family, accepted.type, accepted.proto, accepted.detach())


def port_of(bound: socket.socket) -> int:
    _, port, *_ = bound.getsockname()
    return int(port)


def cannot_listen(address: tuple[Any, ...], error: OSError) -> OSError:
    """Return a copy of a bind or listen error with the address in its message."""
    is_in_use = error.errno == errno.EADDRINUSE  # Windows' own message is three lines long
    reason = "address already in use" if is_in_use else (error.strerror or str(error)).lower()
    host, port, *_ = address
    return OSError(error.errno, f"cannot listen on {address_text(host, port)}: {reason}")


class TcpListening:
    """Implements `klamm.runtime.network.Listening` for bound sockets. `factory` creates each connection's protocol."""

    def __init__(
        self,
        sockets: list[socket.socket],
        factory: Callable[[], asyncio.BaseProtocol],
        backlog: int = BACKLOG,
        tls: Callable[[], ssl.SSLContext] | None = None,
    ) -> None:
        self.port: int = sockets[0].getsockname()[1]
        self.is_ipv6_taken = False
        """Whether another program has the port on ::1. Only `serve` warns of that, and so a mere check does not."""
        self._sockets = sockets
        self._factory = factory
        self._tls = None
        if tls is not None:
            from klamm.system.tls_layer import TlsAcceptor

            self._tls = TlsAcceptor(tls)
        self._backlog = backlog
        self._loop = asyncio.get_running_loop()
        self._is_serving = False
        self._reasons = 0
        self._connecting: set[asyncio.Task[None]] = set()
        self._accepting: list[asyncio.Task[None]] = []
        """One accept task per socket, if the event loop cannot watch sockets."""
        self._may_accept = asyncio.Event()
        self._timer: asyncio.TimerHandle | None = None
        self._warned_s = -_WARN_INTERVAL_S

    def adopt(self, transport: asyncio.Transport) -> None:
        if self._tls is not None:
            self._tls.adopt(transport)

    async def serve(self) -> None:
        """Start accepting connections. Raises OSError."""
        for listening in list(self._sockets):
            listening.setblocking(False)
            try:
                listening.listen(self._backlog)
            except OSError as error:  # two processes can bind a port until one of them listens
                if listening is self._sockets[0] or listening.getsockname()[0] != _IPV6_LOOPBACK:
                    raise cannot_listen(listening.getsockname(), error) from None
                self.is_ipv6_taken = True
                self._sockets.remove(listening)
                listening.close()
        if self.is_ipv6_taken:
            _warn_of_other_program(self.port)
        self._is_serving = True
        self._watch()

    def pause(self) -> None:
        """Accept no connections until `resume`. Clients wait in the backlog."""
        self._pause_for(_PAUSED)

    def resume(self) -> None:
        self._resume_for(_PAUSED)

    async def close(self) -> None:
        """Stop listening. Existing connections stay open, except those still in the TLS handshake."""
        self._unwatch()
        self._is_serving = False
        if self._timer is not None:
            self._timer.cancel()
        if self._accepting:
            for accepting in self._accepting:
                accepting.cancel()
            await asyncio.wait(self._accepting)
        for listening in self._sockets:
            listening.close()
        self._sockets = []
        if self._tls is None:
            return
        self._tls.is_listening = False
        if self._connecting:
            await asyncio.sleep(0)  # a task that is cancelled before its first step would not close its socket
            unfinished = list(self._connecting)
            for connecting in unfinished:
                connecting.cancel()
            await asyncio.gather(*unfinished, return_exceptions=True)

    def _watch(self) -> None:
        if not self._is_serving or self._reasons:
            return
        self._may_accept.set()
        try:
            for listening in self._sockets:
                self._loop.add_reader(listening, self._accept, listening)
        except NotImplementedError:
            if not self._accepting:
                self._accepting = [self._loop.create_task(self._keep_accepting(each)) for each in self._sockets]

    def _unwatch(self) -> None:
        self._may_accept.clear()
        if self._is_serving and not self._reasons and not self._accepting:
            for listening in self._sockets:
                self._loop.remove_reader(listening)

    def _pause_for(self, reason: int) -> None:
        self._unwatch()
        self._reasons |= reason

    def _resume_for(self, reason: int) -> None:
        if self._reasons & reason:
            self._reasons &= ~reason
            self._watch()

    def _accept(self, listening: socket.socket) -> None:
        last = descriptors_for_clients()
        for _ in range(_ACCEPTS_PER_TURN):
            if self._reasons or not self._is_serving:
                return
            try:
                accepted, _ = listening.accept()
            except OSError as error:
                # Other errors are about a single connection that was closed; Linux reports them here.
                if error.errno in _SHORTAGES:
                    self._wait_for_descriptors()
                return
            if accepted.fileno() >= last:
                self._wait_for_descriptors()
            self._begin(_as_standard_socket(accepted))

    async def _keep_accepting(self, listening: socket.socket) -> None:
        while True:
            try:
                accepted, _ = await self._loop.sock_accept(listening)
            except OSError as error:
                await asyncio.sleep(_RETRY_S if error.errno in _SHORTAGES else 0)
                continue
            try:
                while not self._may_accept.is_set():  # cancelling `sock_accept` for a pause could lose a connection
                    await self._may_accept.wait()
            except asyncio.CancelledError:
                accepted.close()
                raise
            with suppress(OSError):
                accepted.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self._begin(accepted)

    def _begin(self, accepted: socket.socket) -> None:
        try:
            protocol = self._factory()
        except Exception as error:  # must not kill the accept task
            self._cannot_serve(accepted, error)
            return
        connecting = self._loop.create_task(self._connect(protocol, keep_from_forks(accepted)))
        self._connecting.add(connecting)
        connecting.add_done_callback(self._connecting.discard)

    async def _connect(self, protocol: asyncio.BaseProtocol, accepted: socket.socket) -> None:
        layer = None
        try:
            accepted.setblocking(False)
            if self._tls is not None:
                protocol = layer = self._tls.wrap(protocol)
            await self._loop.connect_accepted_socket(lambda: protocol, accepted)
        except (OSError, asyncio.CancelledError) as error:
            accepted.close()
            protocol.connection_lost(error if isinstance(error, OSError) else None)
        except Exception as error:
            self._cannot_serve(accepted, error)
            protocol.connection_lost(error)
        else:
            if layer is not None:
                await layer.await_handshake()

    def _cannot_serve(self, accepted: socket.socket, error: Exception) -> None:
        accepted.close()
        self._loop.call_exception_handler({"message": f"port {self.port} cannot serve a client", "exception": error})

    def _wait_for_descriptors(self) -> None:
        self._pause_for(_SHORT)
        if self._loop.time() - self._warned_s >= _WARN_INTERVAL_S:
            self._warned_s = self._loop.time()
            log.warning(
                "port %d accepts no more connections for now: more than %d file descriptors are in use, and the others "
                "are reserved for files; raise the limit with ulimit -n",
                self.port,
                descriptors_for_clients(),
            )
        self._timer = self._loop.call_later(_RETRY_S, self._retry)

    def _retry(self) -> None:
        try:
            lowest_free = os.dup(self._sockets[0].fileno())
            os.close(lowest_free)
        except OSError:
            lowest_free = 1 << 62
        if lowest_free < descriptors_for_clients():
            self._resume_for(_SHORT)
        else:
            self._timer = self._loop.call_later(_RETRY_S, self._retry)
