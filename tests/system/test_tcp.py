"""Listening sockets: addresses, many clients, and a shortage of file descriptors."""

from __future__ import annotations

import asyncio
import errno
import os
import socket
import sys
from contextlib import suppress

import pytest

from compat.harness.waiting import eventually
from klamm.runtime.network import TcpNetwork, check_port
from klamm.system import tcp
from tests.system.ipv6 import needs_ipv6

ONLY_IPV4 = tcp.ExactHost("127.0.0.1")


class Greeter(asyncio.Protocol):
    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        transport.write(b"hello")  # type: ignore[attr-defined]

    def connection_lost(self, exc: Exception | None) -> None:
        pass


async def greeted(port: int) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    return await asyncio.open_connection("127.0.0.1", port)


@pytest.mark.posix("sockets are no file descriptors")
async def test_clients_wait_while_the_last_descriptors_are_kept_for_files(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(tcp, "_RETRY_S", 0.01)
    listening = await TcpNetwork().listen(Greeter, "127.0.0.1", 0)
    lowest_free = os.dup(0)
    os.close(lowest_free)
    limit = lowest_free + 20
    monkeypatch.setattr(tcp, "descriptors_for_clients", lambda: limit)
    clients = [await greeted(listening.port) for _ in range(20)]
    reader, _ = clients[-1]
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(reader.readexactly(5), 0.05)
    assert "ulimit" in caplog.text
    file = os.open(os.devnull, os.O_RDONLY)
    os.close(file)
    limit = 1 << 62
    assert await reader.readexactly(5) == b"hello"
    for _, writer in clients:
        writer.close()
    await listening.close()


async def test_many_clients_at_once_are_all_served() -> None:
    listening = await TcpNetwork().listen(Greeter, "127.0.0.1", 0)
    clients = await asyncio.gather(*(greeted(listening.port) for _ in range(200)))
    for reader, writer in clients:
        assert await reader.readexactly(5) == b"hello"
        writer.close()
    await listening.close()


async def test_nothing_is_accepted_while_it_is_paused() -> None:
    listening = await TcpNetwork().listen(Greeter, "127.0.0.1", 0)
    listening.pause()
    reader, writer = await greeted(listening.port)
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(reader.readexactly(1), 0.05)
    listening.resume()
    assert await reader.readexactly(5) == b"hello"
    writer.close()
    await listening.close()


async def test_a_protocol_is_notified_of_a_failed_accept(monkeypatch: pytest.MonkeyPatch) -> None:
    lost: asyncio.Future[Exception | None] = asyncio.get_running_loop().create_future()

    class Lost(Greeter):
        def connection_lost(self, exc: Exception | None) -> None:
            lost.set_result(exc)

    async def refuse(*arguments: object, **options: object) -> None:
        raise OSError(errno.EBADF, "gone")

    [bound] = await tcp.bind(ONLY_IPV4, 0)
    listening = tcp.TcpListening([bound], Lost)
    monkeypatch.setattr(asyncio.get_running_loop(), "connect_accepted_socket", refuse)
    await listening.serve()
    _, writer = await greeted(listening.port)
    assert isinstance(await lost, OSError)
    writer.close()
    await listening.close()


@pytest.mark.parametrize("host", ["", "0.0.0.0", "::"])
async def test_a_wildcard_means_both_families_on_one_port(host: str) -> None:
    sockets = await tcp.bind(host, 0)
    families = {bound.family for bound in sockets}
    assert socket.AF_INET in families and (socket.AF_INET6 in families or not socket.has_dualstack_ipv6())
    assert len({bound.getsockname()[1] for bound in sockets}) == 1
    for bound in sockets:
        bound.close()


@pytest.mark.skipif(not hasattr(socket, "TCP_INFO"), reason="needs Linux")
async def test_the_backlog_is_as_long_as_the_network_says() -> None:
    [bound] = await tcp.bind(ONLY_IPV4, 0)
    listening = tcp.TcpListening([bound], Greeter, 7)
    await listening.serve()
    facts = bound.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 32)
    assert int.from_bytes(facts[28:32], sys.byteorder) == 7
    await listening.close()


async def test_an_address_in_use_is_named() -> None:
    [bound] = await tcp.bind(ONLY_IPV4, 0)
    bound.listen()
    port = bound.getsockname()[1]
    with pytest.raises(OSError, match=f"127.0.0.1:{port}: address already in use"):
        await tcp.bind("127.0.0.1", port)
    bound.close()


@pytest.mark.posix("a bound port cannot be taken")
async def test_a_port_taken_after_the_bind_is_named() -> None:
    [first] = await tcp.bind(ONLY_IPV4, 0)
    port = first.getsockname()[1]
    second = await TcpNetwork().listen(Greeter, "127.0.0.1", port, is_serving=False)
    first.listen()
    with pytest.raises(OSError, match=f"127.0.0.1:{port}: address already in use"):
        await second.serve()
    await second.close()
    first.close()


@pytest.mark.parametrize("host", ["a..b", "a" * 64])
async def test_an_invalid_host_name_is_refused(host: str) -> None:
    with pytest.raises(OSError, match="not a valid host name"):
        await TcpNetwork().listen(Greeter, host, 0)
    with pytest.raises(OSError, match="not a valid host name"):
        await TcpNetwork().connect(Greeter, host, 1)


def test_small_responses_are_sent_at_once_by_asyncio() -> None:
    """Without TCP_NODELAY, the second write would wait for the acknowledgement of the first."""
    found: list[bool] = []

    class Noting(Greeter):
        def connection_made(self, transport: asyncio.BaseTransport) -> None:
            own = transport.get_extra_info("socket")
            found.append(own.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY) != 0)
            super().connection_made(transport)

    async def connect() -> None:
        listening = await TcpNetwork().listen(Noting, "127.0.0.1", 0)
        reader, writer = await greeted(listening.port)
        await reader.readexactly(5)
        writer.close()
        await listening.close()

    with asyncio.Runner(loop_factory=asyncio.new_event_loop) as runner:
        runner.run(connect())
    assert found == [True]


# -- localhost --


def hosts_of(sockets):
    """Close the sockets, and return their hosts."""
    hosts, ports = zip(*(bound.getsockname()[:2] for bound in sockets), strict=True)
    for bound in sockets:
        bound.close()
    assert len(set(ports)) == 1
    return hosts


@needs_ipv6
@pytest.mark.parametrize("host", ["127.0.0.1", "localhost"])
async def test_the_loopback_has_both_families_and_nothing_else(host):
    assert hosts_of(await tcp.bind(host, 0)) == ("127.0.0.1", "::1")


def fail_on_ipv6(monkeypatch, *codes):
    """Make the next attempts to bind ::1 fail with these errors."""
    bound, left = tcp._bound, list(codes)

    def failing(family, *more):
        if family == socket.AF_INET6 and left:
            raise OSError(left.pop(0), "injected")
        return bound(family, *more)

    monkeypatch.setattr(tcp, "_bound", failing)


@pytest.mark.parametrize("code", [errno.EAFNOSUPPORT, errno.EADDRNOTAVAIL])
async def test_a_machine_without_ipv6_is_no_error(code, monkeypatch, caplog):
    fail_on_ipv6(monkeypatch, code)
    assert hosts_of(await tcp.bind("127.0.0.1", 0)) == ("127.0.0.1",) and not caplog.text


@needs_ipv6
async def test_a_free_port_is_free_on_both(monkeypatch, caplog):
    fail_on_ipv6(monkeypatch, errno.EADDRINUSE, errno.EADDRINUSE)
    assert hosts_of(await tcp.bind("127.0.0.1", 0)) == ("127.0.0.1", "::1") and not caplog.text


@needs_ipv6
@pytest.mark.parametrize("is_taken_first", [True, False])
async def test_another_program_on_ipv6_is_named_and_ipv4_is_served(is_taken_first, caplog):
    own, other = await tcp.bind("127.0.0.1", 0)
    port = own.getsockname()[1]
    own.close()
    with other:
        if is_taken_first:
            other.listen()
        await check_port(TcpNetwork(), "127.0.0.1", port)  # as a node does first
        listening = await TcpNetwork().listen(Greeter, "127.0.0.1", port, is_serving=False)
        other.listen()
        await listening.serve()
        reader, writer = await greeted(port)
        assert await reader.readexactly(5) == b"hello"
        assert caplog.text.count(f"another program has [::1]:{port}") == 1
        writer.close()
        await listening.close()


# -- an event loop that cannot watch sockets, as on Windows --


@pytest.fixture
async def without_readers(monkeypatch):
    def refuse(*_):
        raise NotImplementedError

    monkeypatch.setattr(asyncio.get_running_loop(), "add_reader", refuse)


async def test_a_task_accepts_pauses_resumes_and_ends(without_readers):
    tasks, made = asyncio.all_tasks(), []
    listening = await TcpNetwork().listen(lambda: made.append(1) or Greeter(), "127.0.0.1", 0)
    clients = [await greeted(listening.port) for _ in range(3)]
    assert [await reader.readexactly(5) for reader, _ in clients] == [b"hello"] * 3
    for _ in range(2):
        listening.pause()
        count, waiting = len(made), [await greeted(listening.port) for _ in range(2)]
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(waiting[0][0].readexactly(1), 0.02)
        assert len(made) == count
        listening.resume()
        assert [await reader.readexactly(5) for reader, _ in waiting] == [b"hello"] * 2
        clients += waiting
    listening.pause()
    clients += [await greeted(listening.port) for _ in range(2)]
    await listening.close()
    for reader, _ in clients[-2:]:  # the one that the task holds, and one in the backlog
        with suppress(ConnectionResetError):
            assert await reader.read() == b""
    assert asyncio.all_tasks() == tasks and len(made) == 7
    with pytest.raises(ConnectionRefusedError):
        await greeted(listening.port)
    for _, writer in clients:
        writer.close()


async def test_the_task_outlives_errors(without_readers, monkeypatch):
    loop, reported = asyncio.get_running_loop(), []
    loop.set_exception_handler(lambda _, context: reported.append(context["exception"]))
    accept, failures = loop.sock_accept, [OSError(errno.ECONNABORTED, "aborted"), OSError(errno.EMFILE, "too many")]
    factories = iter([lambda: 1 / 0, Greeter])

    async def failing(listening):
        if failures:
            raise failures.pop()
        return await accept(listening)

    monkeypatch.setattr(loop, "sock_accept", failing)
    monkeypatch.setattr(tcp, "_RETRY_S", 0.001)
    listening = await TcpNetwork().listen(lambda: next(factories)(), ONLY_IPV4, 0)
    (first, first_writer), (second, second_writer) = await greeted(listening.port), await greeted(listening.port)
    assert await asyncio.wait_for(second.readexactly(5), 10) == b"hello" and await first.read() == b""
    await eventually(lambda: reported)
    assert [type(error) for error in reported] == [ZeroDivisionError]
    first_writer.close()
    second_writer.close()
    await listening.close()


@pytest.mark.posix("only uvloop closes a socket twice")
def test_a_connection_is_closed_once_after_gevent_has_replaced_sockets(monkeypatch):
    uvloop = pytest.importorskip("uvloop")
    gevent_socket = pytest.importorskip("gevent.socket")
    closed_again = []

    class Replacement(gevent_socket.socket):
        def close(self):
            if self.fileno() >= 0:
                closed_again.append(self.detach())

    async def serve_one_client():
        is_lost = asyncio.Event()
        protocol = Greeter()
        protocol.connection_lost = lambda _: is_lost.set()
        listening = tcp.TcpListening([socket.create_server(("127.0.0.1", 0))], lambda: protocol)
        await listening.serve()
        socket.create_connection(("127.0.0.1", listening.port)).close()
        monkeypatch.setattr(socket, "socket", Replacement)
        await is_lost.wait()
        monkeypatch.undo()
        await listening.close()

    uvloop.run(serve_one_client())
    assert closed_again == []
