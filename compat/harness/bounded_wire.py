"""A connection to an untrusted server, which limits the size and the duration of every response."""

from __future__ import annotations

import ssl
import struct
import time
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final, TypeVar

from klamm.kproto import compression, errors, records
from klamm.kproto.apis import API_VERSIONS, APIS, METADATA, PRODUCE
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse
from klamm.kproto.messages.header import RequestHeader
from klamm.kproto.schema import Message
from klamm.testing.wire import WireClient

M = TypeVar("M", bound=Message)

MALFORMED: Final = "malformed response"
WRONG_CORRELATION_ID: Final = "wrong correlation id"
RESPONSE_TO_ACKS_0: Final = "response to acks=0"

RESPONSE_BYTES_MAX: Final = 8 << 20
"""The maximum size of a response, and of its records after decompression.

No test case expects more than a few megabytes.
"""
METADATA_BYTES_MAX: Final = 64 << 20
"""The limit for a Metadata response, which can list all topics of a large cluster."""
RECORDS_MAX: Final = 100_000
_UNSUPPORTED: Final = struct.pack(">h", errors.UNSUPPORTED_VERSION)


class InvalidResponse(ProtocolError):
    """The server sent bytes that are not a valid response to the request.

    `kind` is MALFORMED, WRONG_CORRELATION_ID or RESPONSE_TO_ACKS_0.
    """

    def __init__(self, kind: str, detail: str) -> None:
        super().__init__(f"{kind}: {detail}")
        self.kind, self.detail = kind, detail


class BoundedWire(WireClient):
    """A Kafka connection that limits the size of each response, and the total time that it may take to arrive.

    Its methods raise OSError or InvalidResponse.
    """

    def __init__(self, address: str, timeout_s: float, client_id: str, tls: ssl.SSLContext | None = None) -> None:
        super().__init__(address, timeout_s, client_id, tls)
        self._timeout_s, self._deadline = timeout_s, 0.0
        self._sent_with_acks_0: set[int] = set()

    def send(self, request: Message, version: int) -> int:
        self._socket.settimeout(self._timeout_s)
        correlation_id = super().send(request, version)
        if request.__schema__.key == PRODUCE and getattr(request, "acks", None) == 0:
            self._sent_with_acks_0.add(correlation_id)
        return correlation_id

    def receive(self, response: type[M], version: int, correlation_id: int) -> M:
        api = APIS[response.__schema__.key]
        frame = self._frame(correlation_id, METADATA_BYTES_MAX if api.key == METADATA else RESPONSE_BYTES_MAX)
        start = api.response_header_version(version)
        if api.key == API_VERSIONS and frame.startswith(_UNSUPPORTED):
            version = 0  # KIP-511
        try:
            decoded = response.decode_from(frame, start, version)[0]
        except (ProtocolError, KafkaError) as error:
            raise InvalidResponse(MALFORMED, f"{error}; its body begins with {frame[:24].hex(' ')}") from None
        if api.name in ("Fetch", "ShareFetch"):
            _check_records(decoded)
        return decoded

    def versions(self) -> Mapping[int, tuple[int, int]]:
        """Return the server's version range for each API key, using ApiVersions v0, which every server supports."""
        if self._versions is None:
            response = self.ask(ApiVersionsRequest(), 0, ApiVersionsResponse)
            if response.error_code:
                raise KafkaError(response.error_code, "the server refused to list its API versions")
            self._versions = {row.api_key: (row.min_version, row.max_version) for row in response.api_keys}
        return self._versions

    def ask_api_versions(self, request: ApiVersionsRequest, version: int) -> ApiVersionsResponse:
        """Send ApiVersions in any version, even in one that klamm does not know."""
        if version <= APIS[API_VERSIONS].high:
            return self.ask(request, version, ApiVersionsResponse)
        self._correlation_id += 1
        header = RequestHeader(
            request_api_key=API_VERSIONS,
            request_api_version=version,
            correlation_id=self._correlation_id,
            client_id=self._client_id,
        )
        frame = header.encode(2) + request.encode(3)
        self._socket.sendall(struct.pack(">i", len(frame)) + frame)
        return self.receive(ApiVersionsResponse, 0, self._correlation_id)

    def _frame(self, correlation_id: int, size_max: int) -> bytes:
        self._deadline = time.monotonic() + self._timeout_s
        (size,) = struct.unpack(">i", self._read(4))
        if not 4 <= size <= size_max:
            raise InvalidResponse(MALFORMED, f"its size is {size} bytes, and the kit accepts 4 to {size_max}")
        (received,) = struct.unpack(">i", self._read(4))
        if received in self._sent_with_acks_0:
            raise InvalidResponse(RESPONSE_TO_ACKS_0, "it arrived in place of the response to the next request")
        if received != correlation_id:
            raise InvalidResponse(WRONG_CORRELATION_ID, "the response does not belong to the oldest pending request")
        return self._read(size - 4)

    def _read(self, size: int) -> bytes:
        data = bytearray()
        while len(data) < size:
            if (remaining_s := self._deadline - time.monotonic()) <= 0:
                raise TimeoutError("timed out")
            self._socket.settimeout(remaining_s)
            if not (part := self._socket.recv(min(size - len(data), 1 << 20))):
                raise ConnectionResetError("the server closed the connection")
            data += part
        return bytes(data)


def _check_records(response: Any) -> None:
    """Raise InvalidResponse if decoding the response's records would take too much memory or time."""
    size = count = 0
    for data in (row.records for topic in response.responses for row in topic.partitions if row.records):
        with suppress(records.CorruptBatch, compression.CompressionError):  # the comparison reports these
            for batch in records.batches(data):
                count += max(batch.count, 1) if batch.magic == records.MAGIC else 1
                if batch.compression and batch.magic != records.MAGIC:
                    raise InvalidResponse(MALFORMED, "it has compressed records in a format before version 2")
                try:
                    size += len(records.payload(batch, RESPONSE_BYTES_MAX - size + 1)) if batch.compression else 0
                except compression.DecompressedTooLarge:
                    size = RESPONSE_BYTES_MAX + 1
                if size > RESPONSE_BYTES_MAX or count > RECORDS_MAX:
                    limits = f"{RECORDS_MAX} records or {RESPONSE_BYTES_MAX} bytes after decompression"
                    raise InvalidResponse(MALFORMED, f"it has more than {limits}")
