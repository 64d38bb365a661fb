"""A port that another program has on an overlapping address, with the bind rules of Linux, macOS and Windows."""

import errno
import socket
import sys
from types import SimpleNamespace

import pytest

from klamm.cli.kafka_tools import zookeeper_server_start
from klamm.launch.ports import Ports, is_free
from klamm.system import overlapping, tcp
from klamm.testcontainers.ports import Ports as ContainerPorts
from tests.system.ipv6 import needs_ipv6

pytestmark = [pytest.mark.skipif(sys.platform != "linux", reason="the stand-ins run on Linux"), needs_ipv6]

WILDCARDS = ("0.0.0.0", "::")
DUAL_STACK, INTERFACE = "dual stack", "127.0.0.2"


class Modelled(socket.socket):
    """A socket whose bind only follows a system's rule. `mode` is "plain", "shared" or "server"."""

    mode, host, is_connected, user = "plain", "", False, "klamm"

    def bind(self, address):
        self.host, self.port = address[0], address[1] or 50000 + len(self.table)
        self.refuse([each for each in self.table if each.fileno() >= 0 and each.port == self.port and self.meets(each)])
        self.table.append(self)

    def meets(self, other):
        is_dual = other.family == socket.AF_INET6 and not other.getsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY)
        return (other.family == self.family or is_dual) and (self.is_like(other) or self.is_wild or other.is_wild)

    def is_like(self, other):
        return self.host == other.host or (self.is_wild and other.is_wild)

    @property
    def is_wild(self):
        return self.host in WILDCARDS

    def getsockname(self):
        return self.host, self.port

    def listen(self, *_):
        pass


class MacSocket(Modelled):
    """Follows `in_pcbbind` in xnu. A server sets SO_REUSEADDR, and a shared socket SO_REUSEPORT too."""

    def refuse(self, others):
        closest = min(reversed(others), key=lambda each: each.is_connected + (not self.is_like(each)), default=self)
        if self.mode != "plain":
            others = [each for each in others if self.is_like(each) and not each.is_connected]
        if closest.user != self.user or any({self.mode, each.mode} != {"shared"} for each in others):
            raise OSError(errno.EADDRINUSE, "in use")


class WindowsSocket(Modelled):
    """Follows Microsoft's table for one user. A server sets SO_EXCLUSIVEADDRUSE, and a shared socket SO_REUSEADDR."""

    def refuse(self, others):
        for other in (each for each in others if not each.is_connected):
            if self.is_like(other):
                if {self.mode, other.mode} != {"shared"}:
                    raise OSError(errno.EACCES if self.mode == "shared" else errno.EADDRINUSE, "in use")
            elif self.is_wild and self.mode == "server":
                raise OSError(errno.EADDRINUSE, "in use")
            elif other.is_wild and other.mode == "server":
                raise OSError(errno.EACCES, "forbidden")


class System:
    """Opens the sockets of other programs."""

    def __init__(self, socket_class):
        self.socket_class, self.opened = socket_class, []

    def listen(self, host):
        own = self.socket_class(socket.AF_INET6 if ":" in host or host == DUAL_STACK else socket.AF_INET)
        self.opened.append(own)
        if own.family == socket.AF_INET6:
            own.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, host != DUAL_STACK)
        own.bind(("::" if host == DUAL_STACK else host, 0))
        own.listen()
        return own


@pytest.fixture(params=[socket.socket, MacSocket, WindowsSocket], ids=["linux", "macos", "windows"])
def system(request, monkeypatch):
    if request.param is not socket.socket:

        def prepare_binding(unbound, is_shared):
            unbound.mode = "shared" if is_shared else "server"

        monkeypatch.setattr(Modelled, "table", [], raising=False)
        for module in (tcp, overlapping):
            monkeypatch.setattr(module, "socket", SimpleNamespace(**vars(socket) | {"socket": request.param}))
        monkeypatch.setattr(tcp.SYSTEM, "prepare_binding", prepare_binding)
        monkeypatch.setattr(tcp, "_ALLOWS_OVERLAP", True)
        monkeypatch.setattr(overlapping, "_IS_WINDOWS", request.param is WindowsSocket)
        monkeypatch.setattr(overlapping, "interface_addresses", lambda family: [INTERFACE] * (family == socket.AF_INET))
    system = System(request.param)
    yield system
    for each in system.opened:
        each.close()


async def listen(system, host, port, **options):
    sockets = await tcp.bind(host, port, **options)
    system.opened += sockets
    for each in sockets:
        each.listen()
    return [each.getsockname()[0] for each in sockets]


@pytest.mark.parametrize(
    ("own", "other"),
    [
        *(("127.0.0.1", other) for other in ("0.0.0.0", DUAL_STACK)),
        *(("::1", other) for other in ("::", DUAL_STACK)),
        *(("0.0.0.0", other) for other in ("127.0.0.1", INTERFACE, "::1")),
        ("::", "127.0.0.1"),
    ],
)
async def test_the_port_is_refused_wherever_klamm_binds_or_checks_it(system, own, other):
    port = tcp.port_of(system.listen(other))
    refusal = f"cannot listen on .*:{port}: address already in use"
    with pytest.raises(OSError, match=refusal):
        await tcp.bind(own, port)
    with pytest.raises(OSError, match=refusal):
        Ports(is_for_test=True).take(own, port)
    with pytest.raises(OSError, match=refusal):
        zookeeper_server_start._listen(own, port)
    assert not is_free(own, port)


def test_a_container_cannot_publish_the_port(system):
    port = tcp.port_of(system.listen("0.0.0.0"))
    with pytest.raises(OSError, match="address already in use"):
        ContainerPorts(dict, list, is_on_host=False).publish({9092: [port]}, pytest.fail)


async def test_a_reserved_port_is_refused_if_another_program_has_taken_it(system):
    with pytest.raises(OSError, match="cannot listen"):
        await tcp.bind("127.0.0.1", tcp.port_of(system.listen("0.0.0.0")), is_shared=True)


async def test_a_program_on_the_ipv6_wildcard_alone_is_reported(system):
    port, reported = tcp.port_of(system.listen("::")), []
    assert await listen(system, "127.0.0.1", port, on_in_use=reported.append) == ["127.0.0.1"]
    assert reported == [port]


@pytest.mark.parametrize("hosts", [("127.0.0.1", INTERFACE), ("127.0.0.1", "::"), ("0.0.0.0", "::1"), WILDCARDS])
async def test_addresses_that_do_not_overlap_share_a_port(system, hosts):
    with system.listen(DUAL_STACK) as earlier:
        port = tcp.port_of(earlier)
    for host in hosts:
        assert await listen(system, tcp.ExactHost(host), port) == [host]


@pytest.mark.parametrize("host", ["127.0.0.1", "0.0.0.0"])
async def test_a_node_binds_the_port_that_is_reserved_for_it(system, host):
    ports = Ports(is_for_test=True)
    port = ports.take(host)
    assert await listen(system, "127.0.0.1", port, is_shared=True) == ["127.0.0.1", "::1"]
    ports.release()


@pytest.mark.parametrize("host", ["127.0.0.1", "0.0.0.0"])
async def test_the_connections_of_a_stopped_node_do_not_block_its_port(system, host):
    if system.socket_class is socket.socket:
        with socket.create_server(("127.0.0.1", 0)) as earlier, socket.create_connection(earlier.getsockname()):
            port = tcp.port_of(earlier)
            earlier.accept()[0].close()  # the side that closes first stays in TIME_WAIT
    else:
        connection = system.listen("127.0.0.1")
        connection.is_connected, port = True, connection.port
    assert is_free(host, port) and host in await listen(system, host, port)


@pytest.mark.parametrize("system", [MacSocket], indirect=True)
async def test_another_users_outgoing_connection_does_not_block_the_port(system):
    connection = system.listen(INTERFACE)
    connection.is_connected, connection.user = True, "root"
    assert await listen(system, "127.0.0.1", connection.port) == ["127.0.0.1", "::1"]


@pytest.mark.parametrize("system", [MacSocket], indirect=True)
@pytest.mark.parametrize(("own", "other"), [("127.0.0.1", "0.0.0.0"), ("0.0.0.0", INTERFACE)])
async def test_port_0_avoids_a_port_that_macos_takes_for_free(system, own, other):
    listener = system.listen(other)
    listener.port += 1  # the next port that the stand-in picks
    await listen(system, own, 0)
    assert [each for each in system.opened if each.port == listener.port] == [listener]


def test_the_interfaces_have_the_loopback_addresses():
    assert "127.0.0.1" in overlapping.interface_addresses(socket.AF_INET)
    assert "::1" in overlapping.interface_addresses(socket.AF_INET6)
