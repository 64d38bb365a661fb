"""The process of the endpoint. It prints the path of its folder, and serves until its standard input closes.

Its argument is JSON with the options of `klamm testcontainers`. Before its parent closes the pipe, it sends the
command's exit status as a line. Without that line, the parent has been killed.
"""

from __future__ import annotations

import asyncio
import json
import logging
import os
import socket
import sys
import tempfile
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any, Final

from klamm.http.connection import HttpLimits
from klamm.http.server import HttpServer
from klamm.launch.logs import TEXT_FORMAT
from klamm.launch.runner import run_main
from klamm.runtime.clock import SystemClock
from klamm.runtime.network import TcpNetwork
from klamm.system import processes
from klamm.testcontainers.api import Api
from klamm.testcontainers.inventory import Inventory
from klamm.testcontainers.json_api import in_background
from klamm.testcontainers.nodes import ContainerLogs
from klamm.testcontainers.real_engine import RealEngine, find_address

_LIMITS: Final = HttpLimits(body_bytes=2 << 30, all_bodies_bytes=4 << 30, request_ms=600_000, idle_ms=86_400_000)
"""A request may have the files for building an image, and clients keep their connections during a long test."""
_PARENT_BYTES_MAX: Final = 70
"""The longest path of a temporary directory that leaves room for a socket, whose path can have 103 bytes."""
_THREADS_MAX: Final = 1000
"""Each node that waits for its quorum occupies a thread."""


class _UnixSocket:
    """A `PortMap` that makes the HTTP server listen on a Unix socket."""

    def __init__(self, path: Path) -> None:
        self._path = path

    def sockets(self, port: int) -> tuple[int, list[socket.socket]]:
        if sys.platform == "win32":
            raise OSError("Windows has no Unix sockets")
        listening = socket.socket(socket.AF_UNIX)
        listening.bind(str(self._path))
        return port, [listening]

    def address(self, host: str, port: int) -> tuple[str, int]:
        return host, port


async def _serve(folder: Path, options: Mapping[str, Any]) -> int:
    loop, stopping, statuses = asyncio.get_running_loop(), asyncio.Event(), list[bytes]()
    loop.set_default_executor(ThreadPoolExecutor(_THREADS_MAX))
    processes.watch_parent(statuses.append, stopping.set)
    processes.on_stop(stopping.set)
    engine = RealEngine(options["docker_host"] or find_address(os.environ))
    inventory = Inventory(folder / "containers", options, engine, await engine.problem(os.environ))
    network = TcpNetwork()
    network.port_map = _UnixSocket(folder / "docker.sock")
    server = HttpServer(network, SystemClock(loop), partial(in_background, Api(inventory).respond), _LIMITS)
    await server.start("", 0)
    try:
        print(folder, flush=True)
        await asyncio.to_thread(_import_the_broker)
        await stopping.wait()
    finally:
        await server.close()
        await inventory.close()
    for status in statuses:
        for text in inventory.summary(has_failed=status != b"0"):
            inventory.say(text)
    return 0


def _import_the_broker() -> None:
    """Import the node while the command starts, so that its first container does not wait for that."""
    import klamm.launch.control_setup
    import klamm.server.node  # noqa: F401


def main() -> int:
    handler = ContainerLogs()
    handler.setFormatter(TEXT_FORMAT)
    logging.root.addHandler(handler)
    logging.getLogger("klamm").setLevel(logging.INFO)
    parent = None if len(os.fsencode(tempfile.gettempdir())) <= _PARENT_BYTES_MAX else "/tmp"
    # Only the user can enter the folder.
    with tempfile.TemporaryDirectory(prefix="klamm-", dir=parent, ignore_cleanup_errors=True) as folder:
        return run_main(_serve(Path(folder), json.loads(sys.argv[1])))


if __name__ == "__main__":
    sys.exit(main())
