"""A fake broker for tests of commands: a thread that answers each request with what a function returns."""

from __future__ import annotations

import socket
import struct
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import Self

from klamm.kproto.apis import APIS
from klamm.kproto.catalog import message_class
from klamm.kproto.messages.api_versions import ApiVersionsResponse
from klamm.kproto.messages.header import RequestHeader
from klamm.kproto.schema import Message

Answer = Callable[[Message, int], Message]
"""A function from a request and its version to the response. Returning None closes the connection."""


class FakeBroker:
    """A fake broker that answers ApiVersions itself. `versions` has the (oldest, newest) version of each API key."""

    def __init__(self, versions: dict[int, tuple[int, int]], answer: Answer) -> None:
        self.requests: list[tuple[Message, int]] = []
        self._versions, self._answer = versions, answer
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self._listener.getsockname()[1]}"
        self._connections: list[socket.socket] = []

    def __enter__(self) -> Self:
        threading.Thread(target=self._accept, daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        with suppress(OSError):  # only Linux needs this to interrupt accept()
            self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()
        for connection in self._connections:
            connection.close()

    def _accept(self) -> None:
        while True:
            try:
                connection, _ = self._listener.accept()
            except OSError:
                return
            self._connections.append(connection)
            threading.Thread(target=self._serve, args=(connection,), daemon=True).start()

    def _serve(self, connection: socket.socket) -> None:
        with connection, connection.makefile("rb") as stream:
            while size := stream.read(4):
                frame = stream.read(struct.unpack(">i", size)[0])
                connection.sendall(self._respond(frame))

    def _respond(self, frame: bytes) -> bytes:
        key, version, correlation_id = struct.unpack_from(">hhi", frame)
        api = APIS[key]
        low, high = self._versions[key]
        if not low <= version <= high:
            assert key == 18, "only ApiVersions can be requested in a version that the broker does not have"
            response, version = self._api_versions(35), 0
        elif key == 18:
            response = self._api_versions(0)
        else:
            _, start = RequestHeader.decode_from(frame, 0, api.request_header_version(version))
            request = message_class(f"{api.name}Request").decode_from(frame, start, version)[0]
            self.requests.append((request, version))
            response = self._answer(request, version)
        body = struct.pack(">i", correlation_id) + b"\0" * api.response_header_version(version)
        body += response.encode(version)
        return struct.pack(">i", len(body)) + body

    def _api_versions(self, error: int) -> Message:
        row = ApiVersionsResponse.ApiVersion
        shown = self._versions if not error else {18: self._versions[18]}
        rows = [row(api_key=key, min_version=low, max_version=high) for key, (low, high) in shown.items()]
        return ApiVersionsResponse(error_code=error, api_keys=rows)
