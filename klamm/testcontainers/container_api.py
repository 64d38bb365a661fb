"""Serves the requests of Docker's API that are about one of klamm's containers."""

from __future__ import annotations

import asyncio
import base64
import json
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

from klamm.http.message import Request, Response
from klamm.http.streamed_body import StreamedBody
from klamm.system.unix_sockets import has_unread_data
from klamm.testcontainers import creation, descriptions
from klamm.testcontainers.container import KILLED, PAUSED, RUNNING, TERMINATED, Container
from klamm.testcontainers.errors import ApiError, Refused
from klamm.testcontainers.inventory import Inventory, new_id
from klamm.testcontainers.json_api import json_object, json_response
from klamm.testcontainers.output import STDERR, STDOUT, Line, framed, time_text
from klamm.testcontainers.shell.interpreter import Shell, Streams

NO_CONTENT: Final = Response(204)
_CANNOT_RUN: Final = 127
_HEAD_POLLS_MAX: Final = 100
_HEAD_POLL_S: Final = 0.02
"""The interval between checks of whether the client has read the response's head.

If the OS cannot tell, klamm waits one interval.
"""


def is_set(request: Request, name: str) -> bool:
    return request.parameters().get(name, "").lower() not in ("", "0", "false", "no", "none")


@dataclass
class _Exec:
    container: Container
    config: Mapping[str, Any]
    is_running: bool = False
    exit_code: int | None = None


class ContainerApi:
    """`routes` has the handler for each method and for the part of the path that follows the container's id."""

    def __init__(self, inventory: Inventory) -> None:
        self._inventory = inventory
        self.execs: dict[str, _Exec] = {}
        self.routes: dict[tuple[str, str], Callable[[Container, Request], Awaitable[Response]]] = {
            ("GET", "json"): self._inspect, ("GET", "logs"): self._logs, ("DELETE", ""): self._remove,
            ("POST", "start"): self._start, ("POST", "stop"): self._stop, ("POST", "restart"): self._restart,
            ("POST", "kill"): self._kill, ("POST", "pause"): self._pause, ("POST", "unpause"): self._unpause,
            ("POST", "wait"): self._wait, ("POST", "exec"): self._create_exec,
            ("PUT", "archive"): self._copy_in, ("GET", "archive"): self._copy_out, ("HEAD", "archive"): self._copy_out,
        }  # fmt: skip

    async def _inspect(self, container: Container, request: Request) -> Response:
        return json_response(descriptions.container_details(container, self._inventory.image_of(container)))

    async def _start(self, container: Container, request: Request) -> Response:
        image = self._inventory.image_of(container)
        await container.start(creation.wanted_ports(container, image), partial(creation.run_command, container, image))
        return NO_CONTENT

    async def _stop(self, container: Container, request: Request) -> Response:
        if not container.is_up:
            return Response(304)
        await container.stop(KILLED if request.parameters().get("t") == "0" else TERMINATED)
        return NO_CONTENT

    async def _restart(self, container: Container, request: Request) -> Response:
        container.is_restarting = True
        await self._stop(container, request)
        container.is_restarting = False
        return await self._start(container, request)

    async def _kill(self, container: Container, request: Request) -> Response:
        name = request.parameters().get("signal", "KILL").upper().removeprefix("SIG")
        if not container.is_up:
            raise ApiError(409, f"container {container.id} is not running")
        if name in ("STOP", "19", "CONT", "18"):
            return await (self._pause if name in ("STOP", "19") else self._unpause)(container, request)
        if name not in ("KILL", "9", "", "TERM", "15", "INT", "2"):
            raise Refused(f"klamm's containers do not support the signal {name}")
        await container.stop(KILLED if name in ("KILL", "9", "") else TERMINATED)
        return NO_CONTENT

    async def _pause(self, container: Container, request: Request) -> Response:
        await container.pause()
        return NO_CONTENT

    async def _unpause(self, container: Container, request: Request) -> Response:
        await container.unpause()
        return NO_CONTENT

    async def _remove(self, container: Container, request: Request) -> Response:
        if container.is_up and not is_set(request, "force"):
            raise ApiError(409, f"cannot remove container {container.id}: it is running. Stop it, or force the removal")
        await self._inventory.remove(container)
        return NO_CONTENT

    async def _wait(self, container: Container, request: Request) -> Response:
        """Send the head at once, because `docker run` waits for it before it starts the container."""

        def wait(body: StreamedBody) -> None:
            def on_line(line: Line | None) -> None:
                if line is None:
                    body.write(json_response({"StatusCode": container.exit_code}).body)
                    body.close()

            container.output.followers.add(on_line)
            body.on_closed = lambda: container.output.followers.discard(on_line)
            if not container.is_up and request.parameters().get("condition", "") in ("", "not-running"):
                on_line(None)

        return Response(200, content_type="application/json", stream=wait)

    # -- files --

    async def _copy_in(self, container: Container, request: Request) -> Response:
        container.files.extract(request.parameters().get("path", "/"), request.body)
        await container.on_new_file()
        return Response(200)

    async def _copy_out(self, container: Container, request: Request) -> Response:
        path = request.parameters().get("path", "/")
        archive, real = container.files.archive(path), container.files.real(path)
        status = real.stat()
        mode = status.st_mode & 0o777 | (1 << 31 if real.is_dir() else 0)  # the format of Go's FileMode
        stat = {"name": real.name, "size": status.st_size, "mode": mode, "mtime": time_text(status.st_mtime)}
        header = "X-Docker-Container-Path-Stat", base64.b64encode(json.dumps(stat).encode()).decode()
        return Response(200, archive, "application/x-tar", [header])

    # -- output --

    async def _logs(self, container: Container, request: Request) -> Response:
        parameters, has_tty = request.parameters(), bool(container.config.get("Tty"))
        streams = [number for number, name in ((STDOUT, "stdout"), (STDERR, "stderr")) if is_set(request, name)]
        try:
            since_s, until_s = (float(parameters.get(name) or 0) for name in ("since", "until"))
        except ValueError:
            raise ApiError(400, "since and until must be seconds since 1970") from None

        def encoded(line: Line) -> bytes:
            if line.stream not in streams or not since_s <= line.time_s <= (until_s or line.time_s):
                return b""
            prefix = f"{time_text(line.time_s)} ".encode() if is_set(request, "timestamps") else b""
            return framed(line.stream, prefix + line.data, has_tty=has_tty)

        def earlier() -> bytes:
            pieces, tail = [*filter(None, map(encoded, container.output.lines))], parameters.get("tail", "")
            return b"".join(pieces[max(len(pieces) - int(tail), 0) :] if tail.isdecimal() else pieces)

        def follow(body: StreamedBody) -> None:
            def on_line(line: Line | None) -> None:
                body.close() if line is None else body.write(encoded(line))

            body.write(earlier())
            container.output.followers.add(on_line)
            body.on_closed = lambda: container.output.followers.discard(on_line)
            if not container.is_up:
                body.close()

        if is_set(request, "follow"):
            return Response(200, content_type=_stream_type(has_tty), stream=follow)
        return Response(200, earlier(), _stream_type(has_tty))

    # -- exec --

    async def _create_exec(self, container: Container, request: Request) -> Response:
        config = json_object(request.body)
        _require_running(container)
        if config.get("AttachStdin"):
            raise Refused("`exec` cannot read its standard input in klamm's containers: use a pipe or a file")
        if not isinstance(config.get("Cmd"), list) or not config["Cmd"]:
            raise ApiError(400, "No exec command specified")
        self.execs[exec_id := new_id()] = _Exec(container, config)
        return json_response({"Id": exec_id}, 201)

    def inspect_exec(self, exec_id: str) -> Response:
        state = self.execs[exec_id]
        described = {"ID": exec_id, "ContainerID": state.container.id, "Running": state.is_running}
        return json_response(described | {"ExitCode": state.exit_code})

    def start_exec(self, exec_id: str, request: Request) -> Response:
        """Run a command. As with Docker, its output follows the response's head without any framing by HTTP."""
        state = self.execs[exec_id]
        has_tty = bool(state.config.get("Tty"))
        _require_running(state.container)
        if json_object(request.body).get("Detach"):
            self._run(state, lambda stream, data: None, lambda: None)
            return Response(200)

        def take_over(transport: asyncio.Transport, following: bytes) -> None:
            def write(stream: int, data: bytes) -> None:
                is_attached = state.config.get("AttachStdout" if stream == STDOUT else "AttachStderr")
                if data and is_attached and not transport.is_closing():
                    transport.write(framed(stream, data, has_tty=has_tty))

            upgrade = "101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp"
            status = upgrade if "upgrade" in request.headers else "200 OK\r\nConnection: close"
            transport.set_protocol(asyncio.Protocol())
            transport.write(f"HTTP/1.1 {status}\r\nContent-Type: {_stream_type(has_tty)}\r\n\r\n".encode())
            self._run(state, write, transport.close, transport)

        return Response(200, take_over=take_over)

    def _run(
        self,
        state: _Exec,
        write: Callable[[int, bytes], None],
        on_end: Callable[[], None],
        attached: asyncio.Transport | None = None,
    ) -> None:
        container, config = state.container, state.config
        shell = Shell(container, self._inventory.image_of(container).programs)
        shell.environ |= dict(each.split("=", 1) for each in config.get("Env") or () if "=" in each)
        shell.directory = config.get("WorkingDir") or shell.directory
        streams = Streams(b"", partial(write, STDOUT), partial(write, STDERR))

        async def run() -> int:
            if attached is not None:
                await _until_head_is_read(attached)
            try:
                status = await shell.run_process(lambda child: child.run([*map(str, config["Cmd"])], streams))
            except Refused as error:
                container.host.tell(container, f"exec: {error}")
                streams.err(f"klamm: {error}\n".encode())
                return _CANNOT_RUN
            container.wake()
            return status

        def on_done(task: asyncio.Task[int]) -> None:
            state.is_running, state.exit_code = False, KILLED if task.cancelled() or task.exception() else task.result()
            on_end()

        state.is_running = True
        container.background(run()).add_done_callback(on_done)


async def _until_head_is_read(transport: asyncio.Transport) -> None:
    """Wait until the client has read the response's head, but no longer than two seconds.

    Docker's client for Python loses any output that it reads together with the head.
    """
    for _ in range(_HEAD_POLLS_MAX):
        if transport.is_closing():
            return
        has_unread = has_unread_data(transport.get_extra_info("socket").fileno())
        if has_unread is False:
            return
        await asyncio.sleep(_HEAD_POLL_S)
        if has_unread is None:
            return


def _require_running(container: Container) -> None:
    if container.status != RUNNING:
        state = "paused" if container.status == PAUSED else "not running"
        raise ApiError(409, f"container {container.id} is {state}" + (container.error and f": {container.error}"))


def _stream_type(has_tty: bool) -> str:
    return f"application/vnd.docker.{'raw' if has_tty else 'multiplexed'}-stream"
