"""For the kit's own tests: a relay that breaks some of klamm's responses, and functions that run the kit."""

import json
import os
import socket
import struct
import subprocess
import sys
import threading
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, BinaryIO

from compat.harness.kafka_jars import ROOT
from klamm.kproto import apis
from klamm.kproto.catalog import message_class
from klamm.proxy.addresses import endpoints
from klamm.system.addresses import split_address
from klamm.testing import Cluster

STRICT = {"klamm.lenient": "false", "group.initial.rebalance.delay.ms": "0"}
CLOSE, ALL = object(), object()
WITH_ADDRESSES = (apis.METADATA, apis.FIND_COORDINATOR, apis.DESCRIBE_CLUSTER)


def framed(body: bytes) -> bytes:
    return struct.pack(">i", len(body)) + body


def read_frame(stream: BinaryIO) -> bytes | None:
    head = stream.read(4)
    return stream.read(struct.unpack(">i", head)[0]) if len(head) == 4 else None


def with_own_address(key: int, version: int, frame: bytes, port: int) -> bytes:
    start = 4 + apis.APIS[key].response_header_version(version)
    response = message_class(f"{apis.APIS[key].name}Response").decode_from(frame, start, version)[0]
    for node in endpoints(response):
        node.port = port
    return frame[:start] + response.encode(version)


@contextmanager
def relay(
    cluster: Cluster, api: object, spoil: Callable[..., Any], rewritten: Collection[int] = WITH_ADDRESSES
) -> Iterator[str]:
    """Yield the address of a relay that sends `spoil(version, response)` in place of each response of one API.

    If `api` is ALL, `spoil` gets the API key first. In the responses of the `rewritten` APIs, the relay replaces
    the broker's address with its own.
    """
    host, port = split_address(cluster.bootstrap_servers)

    def serve(client: socket.socket) -> None:
        versions: dict[bytes, tuple[int, ...]] = {}
        with suppress(OSError), client, socket.create_connection((host, port)) as server:
            threading.Thread(target=respond, args=(server, client, versions), daemon=True).start()
            with client.makefile("rb") as requests:
                while (frame := read_frame(requests)) is not None:
                    versions[frame[4:8]] = struct.unpack(">hh", frame[:4])
                    server.sendall(framed(frame))
                    if api == "acks=0" and b"\xff\xff\x00\x00\x00\x00\x75\x30" in frame[:40]:
                        client.sendall(framed(frame[4:8] + bytes(8)))
            server.shutdown(socket.SHUT_RDWR)

    def respond(server: socket.socket, client: socket.socket, versions: dict[bytes, tuple[int, ...]]) -> None:
        with suppress(OSError, ValueError), server.makefile("rb") as responses:
            while (frame := read_frame(responses)) is not None:
                key, version = versions[frame[:4]]
                frame = with_own_address(key, version, frame, client.getsockname()[1]) if key in rewritten else frame
                data = (
                    spoil(key, version, frame) if api is ALL else spoil(version, frame) if key == api else framed(frame)
                )
                if data is CLOSE:
                    break
                client.sendall(data)
            client.shutdown(socket.SHUT_RDWR)

    def accept() -> None:
        with suppress(OSError):
            while True:
                threading.Thread(target=serve, args=(listener.accept()[0],), daemon=True).start()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=accept, daemon=True).start()
        yield f"127.0.0.1:{listener.getsockname()[1]}"
        listener.shutdown(socket.SHUT_RDWR)


def changed(response_class: Any, change: Callable[[Any], None], only_version: int) -> Callable[[int, bytes], bytes]:
    """Return a `spoil` function that changes the decoded response of one version with a plain header."""

    def spoil(version: int, frame: bytes) -> bytes:
        if version != only_version:
            return framed(frame)
        response = response_class.decode_from(frame, 4, version)[0]
        change(response)
        return framed(frame[:4] + response.encode(version))

    return spoil


def command(*arguments: object, **variables: str) -> subprocess.CompletedProcess[str]:
    done = subprocess.run(
        [sys.executable, "-m", "klamm", "compat", "run", *map(str, arguments)],
        cwd=ROOT, env={**os.environ, **variables}, capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert "Traceback" not in done.stderr, done.stderr
    return done


def run(
    tmp_path: Path, address: str, cases: str, *more: object, against: str = "recorded"
) -> tuple[subprocess.CompletedProcess[str], Any]:
    """Return the finished process and its report."""
    path = tmp_path / "report.json"
    only = [f"--only={name}" for name in cases.split()]
    done = command(
        "--bootstrap", address, "--against", against, "--no-suites", "--timeout=3", "--json", path, *only, *more
    )
    assert done.returncode in (0, 1), done.stderr
    return done, json.loads(path.read_text())


def causes(report: Any) -> dict[str, str]:
    return {cause["id"]: cause["grade"] for cause in report["causes"]}
