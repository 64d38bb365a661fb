"""The process of the endpoint. Its argument is JSON with the options of `klamm testcontainers`.

For a command, it prints the path of its folder, and serves until its standard input closes. Before its parent closes
the pipe, it sends the command's exit status as a line. Without that line, the parent has been killed.

Without a command, it has replaced its parent, and serves until it gets a signal.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import logging
import os
import sys
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Final

from klamm.http.connection import HttpLimits
from klamm.http.server import HttpServer
from klamm.launch.logs import TEXT_FORMAT, escape_record
from klamm.launch.runner import run_main
from klamm.runtime.clock import SystemClock
from klamm.runtime.network import TcpNetwork
from klamm.system import processes
from klamm.system.command_lines import join_command
from klamm.system.properties import escape_value
from klamm.testcontainers.api import Api
from klamm.testcontainers.engine_search import find_engine
from klamm.testcontainers.home import Home, lasting_home, temporary_home
from klamm.testcontainers.inventory import Inventory
from klamm.testcontainers.json_api import in_background
from klamm.testcontainers.messages import write_line
from klamm.testcontainers.nodes import ContainerLogs
from klamm.testcontainers.options import Options

_LIMITS: Final = HttpLimits(body_bytes=2 << 30, all_bodies_bytes=4 << 30, request_ms=600_000, idle_ms=86_400_000)
"""A request may have the files for building an image, and clients keep their connections during a long test."""
_THREADS_MAX: Final = 1000
"""Each node that waits for its quorum occupies a thread."""
_GREETING: Final = """\
klamm serves Docker's API at {address} until you stop it.

In a shell, or as the variables of an IDE's run configuration:
  export DOCKER_HOST={for_shell}
  export TESTCONTAINERS_HOST_OVERRIDE=localhost TESTCONTAINERS_CONNECTION_MODE=docker_host

Or in ~/.testcontainers.properties, for Java:
  docker.host={for_properties}
and for Go, which prefers a running Docker to that line:
  tc.host={for_properties}

Volumes are kept in {volumes}.
{others}."""


async def _serve(home: Home, options: Options) -> int:
    loop = asyncio.get_running_loop()
    loop.set_default_executor(ThreadPoolExecutor(_THREADS_MAX))
    stopping = asyncio.Event()
    statuses: list[bytes] = []
    if options.has_command:
        processes.watch_parent(statuses.append, stopping.set)
    processes.on_stop(stopping.set)
    engine, engine_problem = await find_engine(options, os.environ)
    inventory = Inventory(home, options, engine, engine_problem)
    network = TcpNetwork()
    network.port_map = home
    api = Api(inventory)
    server = HttpServer(network, SystemClock(loop), partial(in_background, api.respond), _LIMITS)
    await server.start("", 0)
    try:
        print(home.scratch if options.has_command else _greeting(home, options, engine_problem), flush=True)
        await asyncio.to_thread(_import_the_broker)
        await stopping.wait()
    finally:
        await server.close()
        await inventory.close()
    for status in statuses:
        for text in inventory.messages.summary(has_failed=status != b"0"):
            write_line(text)
    return 0


def _greeting(home: Home, options: Options, engine_problem: str) -> str:
    address = f"unix://{options.socket}"
    others = "Other images run in your container engine"
    if engine_problem:
        others = f"Other images need a container engine, but {engine_problem}"
    if options.skips_others:
        others += ".\nCompose services that cannot run are skipped, and report success"
    return _GREETING.format(
        address=address,
        for_shell=join_command([address]),
        for_properties=escape_value(address),
        volumes=home.volumes,
        others=others,
    )


def _import_the_broker() -> None:
    """Import the node while the command starts, so that its first container does not wait for that."""
    import klamm.launch.control_setup
    import klamm.server.node  # noqa: F401


def main() -> int:
    handler = ContainerLogs()
    handler.setFormatter(TEXT_FORMAT)
    handler.addFilter(escape_record)
    logging.root.addHandler(handler)
    logging.getLogger("klamm").setLevel(logging.INFO)
    options = Options(**json.loads(sys.argv[1]))
    with contextlib.ExitStack() as resources:
        try:
            home = resources.enter_context(lasting_home(Path(options.socket)) if options.socket else temporary_home())
        except OSError as error:
            write_line(f"cannot serve at {options.socket or 'a temporary socket'}: {error}")
            return 1
        return run_main(_serve(home, options))


if __name__ == "__main__":
    sys.exit(main())
