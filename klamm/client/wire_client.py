"""A small blocking client: one connection, one request at a time, any message of `klamm.kproto`."""

from __future__ import annotations

import selectors
import socket
import struct
from collections.abc import Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Self, TypeVar

from klamm.kproto import errors
from klamm.kproto.apis import API_VERSIONS, APIS
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.messages.header import RequestHeader
from klamm.kproto.schema import Message
from klamm.system.addresses import real_address, split_address
from klamm.system.calls import SYSTEM

if TYPE_CHECKING:
    import ssl
    from types import TracebackType

    from klamm.client.sasl_login import Login

R = TypeVar("R", bound=Message)

_UNSUPPORTED_VERSION = struct.pack(">h", errors.UNSUPPORTED_VERSION)


class WireClient:
    """Sends requests to one address. Raises OSError if the connection fails, ProtocolError for an invalid response."""

    def __init__(
        self,
        address: str,
        timeout_s: float = 30.0,
        client_id: str = "klamm-testing",
        tls: ssl.SSLContext | None = None,
    ) -> None:
        host, port = split_address(address)
        self._socket = socket.create_connection(real_address(host, port), timeout=timeout_s)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        SYSTEM.disable_sigpipe(self._socket)
        if tls is not None:
            self._socket = tls.wrap_socket(self._socket, server_hostname=host)
        self._client_id = client_id
        self._may_need_tls = tls is None
        """True until a connection without TLS has received data."""
        self._correlation_id = 0
        self._versions: Mapping[int, tuple[int, int]] | None = None

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def close(self) -> None:
        self._socket.close()

    def send(self, request: Message, version: int) -> int:
        """Send a request. Returns its correlation id."""
        self._correlation_id += 1
        api = APIS[type(request).__schema__.key]
        header = RequestHeader(
            request_api_key=api.key,
            request_api_version=version,
            correlation_id=self._correlation_id,
            client_id=self._client_id,
        )
        frame = header.encode(api.request_header_version(version)) + request.encode(version)
        with SYSTEM.without_sigpipe():
            self._socket.sendall(struct.pack(">i", len(frame)) + frame)
        return self._correlation_id

    def receive(self, response: type[R], version: int, correlation_id: int) -> R:
        """Wait for the next response, which must have this correlation id."""
        size, got = struct.unpack(">ii", self._read(8))
        if got != correlation_id or size < 4:
            # Check before reading the rest, because another protocol's first bytes can look like a size of up to 2 GB.
            raise ProtocolError(f"expected a response with correlation id {correlation_id}, got {got}")
        frame = self._read(size - 4)
        api = APIS[response.__schema__.key]
        start = api.response_header_version(version)
        if api.key == API_VERSIONS and frame.startswith(_UNSUPPORTED_VERSION):
            version = 0  # such responses always have version 0 (KIP-511)
        return response.decode_from(frame, start, version)[0]

    def ask(self, request: Message, version: int, response: type[R]) -> R:
        """Send a request and wait for its response."""
        return self.receive(response, version, self.send(request, version))

    def ask_newest(self, request: Message, response: type[R], newest: int | None = None) -> R:
        """Send a request in the newest version that the broker supports, and wait for its response.

        `newest` caps the version, for requests with fields that later versions lack. Raises KafkaError with
        UNSUPPORTED_VERSION if there is no common version.
        """
        return self.ask(request, self.newest_version(request, newest), response)

    def newest_version(self, request: Message, newest: int | None = None) -> int:
        """Return the version that `ask_newest` would use."""
        api = APIS[type(request).__schema__.key]
        newest = api.high if newest is None else newest
        low, high = self.versions().get(api.key, (0, -1))
        if not max(low, api.low) <= min(high, newest):
            has = f"has versions {low} to {high}" if high >= 0 else "does not support the API"
            message = f"{api.name} requires a version from {api.low} to {newest}; the broker {has}"
            raise KafkaError(errors.UNSUPPORTED_VERSION, message)
        return min(high, newest)

    def is_closed_by_peer(self) -> bool:
        """Return whether the broker has closed the connection. Call this only while no response is pending."""
        with selectors.DefaultSelector() as selector:
            selector.register(self._socket, selectors.EVENT_READ)
            return bool(selector.select(0))

    def authenticate(self, login: Login) -> None:
        """Authenticate a new connection. Raises KafkaError if the broker refuses the credentials."""
        from klamm.kproto.catalog import message_class

        async def ask(request: Message, version: int) -> Any:
            name = type(request).__schema__.name.removesuffix("Request")
            if self._versions is not None:
                version = self.newest_version(request, version)
            return self.ask(request, version, message_class(f"{name}Response"))

        with suppress(StopIteration):
            login.authenticate(ask).send(None)  # one step is enough, because `ask` never suspends

    def versions(self) -> Mapping[int, tuple[int, int]]:
        """Return the broker's version range for each API key. The first call sends ApiVersions."""
        if self._versions is None:
            from klamm.kproto.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse

            request = ApiVersionsRequest(client_software_name="klamm", client_software_version="1")
            version = APIS[API_VERSIONS].high
            response = self.ask(request, version, ApiVersionsResponse)
            if response.error_code == errors.UNSUPPORTED_VERSION:  # an older broker, which names its newest version
                rows = response.api_keys
                version = next((min(row.max_version, version) for row in rows if row.api_key == API_VERSIONS), 0)
                response = self.ask(request, version, ApiVersionsResponse)
            if response.error_code:
                raise KafkaError(response.error_code, "the broker refused to list its versions")
            self._versions = {row.api_key: (row.min_version, row.max_version) for row in response.api_keys}
        return self._versions

    def _read(self, size: int) -> bytes:
        data = bytearray()
        while len(data) < size:
            part = self._socket.recv(size - len(data))
            if not part:
                hint = "; it may require TLS" if self._may_need_tls else ""
                raise ConnectionResetError(f"the broker closed the connection{hint}")
            self._may_need_tls = False
            data += part
        return bytes(data)
