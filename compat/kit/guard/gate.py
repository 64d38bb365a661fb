"""A proxy on 127.0.0.1 between client libraries and a server that the kit did not start.

It forwards each request with `Client`, which applies the guard and the run's credentials. It replaces the broker
addresses in responses with its own, so no client can bypass it.
"""

from __future__ import annotations

import os
import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any, Final

from compat.harness.access import OPEN
from compat.harness.external import ExternalTarget
from compat.harness.targets import Target
from compat.kit.guard.client import Client
from compat.kit.guard.rules import PREFIX_VARIABLE, Refused, api_of
from klamm.kproto import errors
from klamm.kproto.apis import APIS
from klamm.kproto.catalog import message_class
from klamm.kproto.errors import ProtocolError
from klamm.kproto.frame import read_request_header, response_prefix
from klamm.proxy.addresses import endpoints, has_addresses

NOT_CONFINED: Final = "it is not known to stay within the prefix of the run; --disposable allows it"
INVALID_NAME: Final = "the guard refuses the invalid name of this step"
_HOST: Final = "127.0.0.1"
_TIMEOUT_S: Final = 330.0
"""The timeout for a forwarded request. It is this long because a JoinGroup can wait for five minutes."""


@contextmanager
def gated(target: Target, *, needs_probe: bool = True) -> Iterator[tuple[Target, list[str]]]:
    """Put a proxy in front of an existing server, unless `_is_safe_without_gate` allows direct connections.

    Yield the target that client libraries should connect to, and a list that collects the reasons for refused requests.
    Within the block, `scenario.free_name` returns names with the run's prefix, also in child processes.

    This first creates trial topics to learn what the server accepts. Pass `needs_probe=False` to reuse the result of an
    earlier call for the same target.
    """
    if not isinstance(target, ExternalTarget) or _is_safe_without_gate(target):
        yield target, []
        return
    if not target.server.brokers:
        raise RuntimeError(f"{target.name} lists no broker in Metadata, so no client can use it")
    if needs_probe:
        target.probe_topics(prefers_one_replica=False)
    gate, outer_prefix = _Gate(target), os.environ.get(PREFIX_VARIABLE)
    os.environ[PREFIX_VARIABLE] = target.server.guard.prefix if target.server.guard else ""
    try:
        entrance = ExternalTarget(f"{_HOST}:{gate.port_of(target.node_id)}", is_disposable=True)
        entrance.name = target.name
        yield entrance, gate.refusals
    finally:
        if outer_prefix is None:
            del os.environ[PREFIX_VARIABLE]
        else:
            os.environ[PREFIX_VARIABLE] = outer_prefix
        gate.close()


def _is_safe_without_gate(target: ExternalTarget) -> bool:
    """Return whether client libraries may connect to the server directly, without the proxy.

    They may if the server is disposable, needs no TLS or SASL, and advertises no address that could lead elsewhere.
    """
    if target.server.guard is not None or target.access != OPEN:
        return False
    if target.server.unverified or target.server.unreachable:
        target.probe_topics()
    return not target.server.unverified


class _Gate:
    """The proxy. It has a listener for each broker, and a thread for each connection."""

    def __init__(self, target: ExternalTarget) -> None:
        self._target = target
        self.refusals: list[str] = []
        self._ports = {}
        self._sockets: set[socket.socket] = set()
        for node_id in target.server.brokers:
            listener = socket.create_server((_HOST, 0))
            self._sockets.add(listener)
            self._ports[node_id] = listener.getsockname()[1]
            threading.Thread(target=self._accept, args=(listener, node_id), daemon=True).start()

    def port_of(self, node_id: int) -> int:
        """Return the proxy's port for a broker.

        A broker that joined after the proxy started has none of its own, and shares the default broker's port.
        """
        return int(self._ports.get(node_id, self._ports[self._target.node_id]))

    def close(self) -> None:
        for each in list(self._sockets):
            with suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)
            each.close()

    def _accept(self, listener: socket.socket, node_id: int) -> None:
        with suppress(OSError):
            while True:
                connection = listener.accept()[0]
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                self._sockets.add(connection)
                threading.Thread(target=self._serve, args=(connection, node_id), daemon=True).start()

    def _serve(self, connection: socket.socket, node_id: int) -> None:
        """Serve one client connection, forwarding its requests one at a time, as Kafka would process them.

        The connection is closed if a request could change existing data, or has a version that the kit does not know.
        """
        client = None
        try:
            with connection, connection.makefile("rb") as stream:
                while frame := stream.read(int.from_bytes(stream.read(4))):
                    header = read_request_header(memoryview(frame))
                    client = client or Client(self._target.server, header.client_id or "", _TIMEOUT_S, node_id)
                    api, version = APIS[header.api_key], header.api_version
                    if not api.low <= version <= api.high:
                        raise Refused(f"the guard does not know version {version} of {api.name}")
                    request = message_class(f"{api.name}Request").decode_from(frame, header.body, version)[0]
                    if (body := self._exchange(client, request, version)) is not None:
                        prefix = response_prefix(len(body), header.correlation_id, api.response_header_version(version))
                        connection.sendall(prefix + body)
        except Refused as error:
            self.refusals.append(str(error))
        except (OSError, ProtocolError):
            pass  # the client sees a closed connection, as it would without the gate
        finally:
            self._sockets.discard(connection)
            if client is not None:
                client.close()

    def _exchange(self, client: Client, request: Any, version: int) -> bytes | None:
        """Forward a request. Return the body of its response, or None for acks=0."""
        api = api_of(request)
        if api == "CreateTopics":
            for topic in request.topics:
                if topic.replication_factor == 1:  # the tests are written for one node
                    topic.replication_factor = self._target.topics.replicas
        number = client.send(request, version)
        if api == "Produce" and request.acks == 0:
            return None
        response: Any = client.receive(message_class(f"{api}Response"), version, number)
        if has_addresses(request.__schema__.key, version):
            for node in endpoints(response):
                node_id = getattr(node, "node_id", getattr(node, "broker_id", -1))
                node.host, node.port = _HOST, self.port_of(node_id)
        is_too_new = api == "ApiVersions" and response.error_code == errors.UNSUPPORTED_VERSION
        return bytes(response.encode(0 if is_too_new else version))
