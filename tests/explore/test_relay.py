"""The relay between an application and its dependency. The tests play both ends with plain sockets."""

import contextlib
import socket
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from compat.harness.ports import free_port
from compat.harness.waiting import wait_until
from klamm.explore.relay import Relay

TIMEOUT_S = 10


@pytest.fixture
def listener():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(TIMEOUT_S)
        yield listener


@pytest.fixture
def relay(listener):
    with contextlib.closing(Relay(*listener.getsockname())) as relay:
        yield relay


@pytest.fixture
def connect(listener, relay):
    """A function that connects through the relay, and returns the application's and the server's socket."""
    with contextlib.ExitStack() as sockets:

        def connect():
            application = sockets.enter_context(socket.create_connection(("127.0.0.1", relay.port), TIMEOUT_S))
            server = sockets.enter_context(listener.accept()[0])
            server.settimeout(TIMEOUT_S)
            return application, server

        yield connect


def read(connection, size):
    data = bytearray()
    while len(data) < size and (part := connection.recv(size - len(data))):
        data += part
    return bytes(data)


def send(source, destination, data):
    source.sendall(data)
    assert read(destination, len(data)) == data


def exchange(application, server, request=b"ping"):
    send(application, server, request)
    send(server, application, b"pong")


def assert_reset(*connections):
    """Check that the connections are reset, and have received nothing before that."""
    for connection in connections:
        with pytest.raises(ConnectionError):
            connection.recv(1)


def assert_refused(port):
    with pytest.raises(ConnectionError), socket.create_connection(("127.0.0.1", port), TIMEOUT_S) as connection:
        connection.recv(1)


def test_exchanges_are_divided_by_direction_and_a_greeting_is_none(relay, connect):
    start_ms = time.time() * 1000
    application, server = connect()
    send(server, application, b"greeting")
    send(application, server, b"head ")
    exchange(application, server, b"body")
    send(server, application, b"more")
    send(application, server, b"x" * 5000)
    relay.close()
    first, second = relay.exchanges()
    assert (first.request, second.request, second.response_ms) == (b"head body", b"x" * 4096, None)
    assert start_ms - 1 <= first.time_ms <= first.response_ms <= second.time_ms <= time.time() * 1000 + 1


def test_only_the_newest_exchanges_are_kept(monkeypatch, request):
    monkeypatch.setattr("klamm.explore.relay._EXCHANGES_MAX", 2)
    ends = request.getfixturevalue("connect")()
    for data in (b"a", b"b", b"c"):
        exchange(*ends, data)
    assert [each.request for each in request.getfixturevalue("relay").exchanges()] == [b"b", b"c"]


@pytest.mark.parametrize("order", [1, -1], ids=["application", "server"])
def test_a_half_close_is_passed_on(connect, order):
    first, second = connect()[::order]
    first.sendall(b"all")
    first.shutdown(socket.SHUT_WR)
    assert read(second, 9) == b"all"
    second.sendall(b"reply")
    second.close()
    assert read(first, 9) == b"reply"


def test_a_hold_counts_new_exchanges_over_all_connections(relay, connect):
    one, two = connect(), connect()
    send(*one, b"begun before")
    hold = relay.hold("request", nth=3)
    exchange(*one, b"and continued")
    exchange(*two)
    exchange(*one)
    assert not hold.is_hit
    two[0].sendall(b"third")
    wait_until(lambda: hold.is_hit)
    two[0].sendall(b" and more")
    exchange(*one)
    hold.release()
    assert read(two[1], 14) == b"third and more"


@pytest.mark.parametrize("nth", [1, 2])
def test_counting_begins_at_the_request_with_the_given_bytes(relay, connect, nth):
    application, server = connect()
    hold = relay.hold("request", nth=nth, after=b"900001")
    exchange(application, server, b"900002")
    send(application, server, b"x" * 5000 + b"900")
    if nth == 2:
        exchange(application, server, b"001")
    application.sendall(b"001")
    wait_until(lambda: hold.is_hit)
    hold.cut()
    assert_reset(application, server)


@pytest.mark.parametrize("is_cut", [False, True])
def test_a_response_is_held_after_the_server_has_got_the_request(relay, connect, is_cut):
    application, server = connect()
    hold = relay.hold("response")
    send(application, server, b"insert")
    assert not hold.is_hit
    server.sendall(b"done")
    server.close()
    wait_until(lambda: hold.is_hit)
    if is_cut:
        hold.cut()
        assert_reset(application)
    else:
        hold.release()
        assert read(application, 9) == b"done"


def test_the_held_request_of_a_dead_application_never_arrives(relay, connect):
    application, server = connect()
    hold = relay.hold("request")
    application.sendall(b"commit")
    wait_until(lambda: hold.is_hit)
    application.close()
    assert_reset(server)
    hold.release()
    assert hold.is_hit


def test_a_held_connection_has_back_pressure_and_loses_nothing(relay, connect):
    application, server = connect()
    hold = relay.hold("request")
    data = bytes(range(251)) * 200_000
    application.settimeout(0.2)
    sent = 0
    with contextlib.suppress(TimeoutError):
        while sent < len(data):
            sent += application.send(memoryview(data)[sent : sent + 65536])
    assert sent < len(data)
    application.settimeout(TIMEOUT_S)
    hold.release()
    with ThreadPoolExecutor(1) as pool:
        pool.submit(application.sendall, data[sent:])
        is_complete = read(server, len(data)) == data
    assert is_complete


@pytest.mark.parametrize("end", ["release", "cut"])
def test_a_hold_that_was_not_hit_is_disarmed(relay, connect, end):
    ends = connect()
    hold = relay.hold("request")
    getattr(hold, end)()
    exchange(*ends)
    assert not hold.is_hit


def test_refusing_resets_old_and_new_connections_until_accept(relay, connect):
    ends = connect()
    exchange(*ends)
    relay.refuse()
    assert_reset(*ends)
    assert_refused(relay.port)
    relay.accept()
    exchange(*connect())


def test_closing_discards_what_is_held_and_frees_the_port(relay, connect):
    application, server = connect()
    exchange(application, server)
    hold = relay.hold("request")
    application.sendall(b"commit")
    wait_until(lambda: hold.is_hit)
    relay.close()
    hold.release()
    assert_reset(application, server)
    socket.create_server(("127.0.0.1", relay.port)).close()


def test_a_server_that_cannot_be_reached_resets_the_application():
    with contextlib.closing(Relay("127.0.0.1", free_port())) as relay:
        assert_refused(relay.port)


def test_a_response_in_place_of_the_server_arrives_although_the_request_goes_on(relay, connect):
    application, server = connect()
    held = relay.hold("request")
    application.sendall(b"headers")
    wait_until(lambda: held.is_hit)
    held.respond(b"unavailable")
    application.sendall(bytes(3 << 20))
    assert read(application, 100) == b"unavailable"
    with pytest.raises(ConnectionResetError):
        server.recv(1)
    exchange(*connect())
