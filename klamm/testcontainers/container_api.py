"""Serves the requests of Docker's API that are about one of klamm's containers."""

from __future__ import annotations

import asyncio
import base64
import json
from collections.abc import Awaitable, Callable

from klamm.http.message import Request, Response
from klamm.http.streamed_body import StreamedBody
from klamm.testcontainers import creation, descriptions, running, skipping
from klamm.testcontainers.attached import Attached
from klamm.testcontainers.container import INTERRUPTED, KILLED, RESTARTING, TERMINATED, Container
from klamm.testcontainers.errors import ApiError, Refused
from klamm.testcontainers.exec_api import ExecApi, refuse_interactive_shell
from klamm.testcontainers.inventory import Inventory
from klamm.testcontainers.json_api import NO_CONTENT, is_set, json_response, time_range
from klamm.testcontainers.output import STDERR, STDOUT, Line, framed, stream_type, time_text


class ContainerApi:
    """`routes` has the handler for each method and for the part of the path that follows the container's id."""

    def __init__(self, inventory: Inventory, execs: ExecApi) -> None:
        self._inventory = inventory
        self.routes: dict[tuple[str, str], Callable[[Container, Request], Awaitable[Response]]] = {
            ("GET", "json"): self._inspect, ("GET", "logs"): self._logs, ("DELETE", ""): self._remove,
            ("POST", "start"): self._start, ("POST", "stop"): self._stop, ("POST", "restart"): self._restart,
            ("POST", "kill"): self._kill, ("POST", "pause"): self._pause, ("POST", "unpause"): self._unpause,
            ("POST", "wait"): self._wait, ("POST", "exec"): execs.create, ("POST", "attach"): self._attach,
            ("POST", "rename"): self._rename, ("POST", "resize"): self._resize,
            ("PUT", "archive"): self._copy_in, ("GET", "archive"): self._copy_out, ("HEAD", "archive"): self._copy_out,
        }  # fmt: skip

    async def _inspect(self, container: Container, request: Request) -> Response:
        return json_response(descriptions.container_details(container, self._inventory.image_of(container)))

    async def _start(self, container: Container, request: Request) -> Response:
        if container.kind == skipping.SKIPPED:
            skipping.require_kafka(container, self._inventory.containers.values())
        await running.start(container, self._inventory.image_of(container))
        return NO_CONTENT

    async def _stop(self, container: Container, request: Request) -> Response:
        exit_code = _exit_code(_signal(request, "TERM"))
        if not container.is_up and container.status != RESTARTING:
            return Response(304)
        await container.stop(KILLED if request.parameters().get("t") == "0" else exit_code)
        container.announce("stop")
        return NO_CONTENT

    async def _restart(self, container: Container, request: Request) -> Response:
        container.is_restarting = True
        await self._stop(container, request)
        container.is_restarting = False
        await self._start(container, request)
        container.announce("restart")
        return NO_CONTENT

    async def _rename(self, container: Container, request: Request) -> Response:
        name = request.parameters().get("name", "").lstrip("/")
        if not name:
            raise ApiError(400, "the new name is empty")
        self._inventory.require_free_name(name)
        container.name = name
        container.announce("rename")
        return NO_CONTENT

    async def _resize(self, container: Container, request: Request) -> Response:
        """Accept a terminal's size, which no program of the containers uses."""
        return Response(200)

    async def _kill(self, container: Container, request: Request) -> Response:
        name = _signal(request, "KILL")
        if not container.is_up:
            raise ApiError(409, f"container {container.id} is not running")
        if name in ("STOP", "19"):
            return await self._pause(container, request)
        if name in ("CONT", "18"):
            return await self._unpause(container, request)
        if name not in ("KILL", "9", "TERM", "15", "INT", "2"):
            raise Refused(f"klamm's containers do not support the signal {name}")
        await container.stop(_exit_code(name))
        return NO_CONTENT

    async def _pause(self, container: Container, request: Request) -> Response:
        await container.pause()
        return NO_CONTENT

    async def _unpause(self, container: Container, request: Request) -> Response:
        await container.unpause()
        return NO_CONTENT

    async def _remove(self, container: Container, request: Request) -> Response:
        if is_set(request, "link"):
            raise Refused("klamm cannot remove a link from a container")
        if container.is_up and not is_set(request, "force"):
            raise ApiError(409, f"cannot remove container {container.id}: it is running. Stop it, or force the removal")
        await self._inventory.remove(container)
        return NO_CONTENT

    async def _wait(self, container: Container, request: Request) -> Response:
        """Send the head at once, because `docker run` waits for it before it starts the container."""
        condition = request.parameters().get("condition") or "not-running"

        def wait(body: StreamedBody) -> None:
            def on_line(line: Line | None) -> None:
                if line is not None:
                    return
                if condition == "removed" and not container.is_removed:
                    container.output.followers.add(on_line)  # the removal ends the output once more
                    return
                body.write(json_response({"StatusCode": container.exit_code}).body)
                body.close()

            container.output.followers.add(on_line)
            body.on_closed = lambda: container.output.followers.discard(on_line)
            if container.is_removed or (condition == "not-running" and not container.is_up):
                on_line(None)

        return Response(200, content_type="application/json", stream=wait)

    # -- files --

    async def _copy_in(self, container: Container, request: Request) -> Response:
        container.files.extract(request.parameters().get("path", "/"), request.body)
        await container.on_new_file()
        return Response(200)

    async def _copy_out(self, container: Container, request: Request) -> Response:
        path = request.parameters().get("path", "/")
        real = container.files.real(path)
        needs_only_status = request.method == "HEAD" and real.exists()
        archive = b"" if needs_only_status else container.files.archive(path)
        status = real.stat()
        mode = status.st_mode & 0o777 | (1 << 31 if real.is_dir() else 0)  # the format of Go's FileMode
        stat = {"name": real.name, "size": status.st_size, "mode": mode, "mtime": time_text(status.st_mtime)}
        header = "X-Docker-Container-Path-Stat", base64.b64encode(json.dumps(stat).encode()).decode()
        return Response(200, archive, "application/x-tar", [header])

    # -- output --

    async def _logs(self, container: Container, request: Request) -> Response:
        has_tty = container.spec.has_tty
        streams = _wanted_streams(request)
        times = time_range(request)

        def encoded(line: Line) -> bytes:
            if line.stream not in streams or not times.includes(line.time_s):
                return b""
            prefix = f"{time_text(line.time_s)} ".encode() if is_set(request, "timestamps") else b""
            return framed(line.stream, prefix + line.data, has_tty=has_tty)

        def earlier() -> bytes:
            pieces = list(filter(None, map(encoded, container.output.lines)))
            tail = request.parameters().get("tail", "")
            return b"".join(pieces[max(len(pieces) - int(tail), 0) :] if tail.isdecimal() else pieces)

        def follow(body: StreamedBody) -> None:
            def on_line(line: Line | None) -> None:
                if line is None:
                    body.close()
                else:
                    body.write(encoded(line))

            body.write(earlier())
            container.output.followers.add(on_line)
            body.on_closed = lambda: container.output.followers.discard(on_line)
            if not container.is_up:
                body.close()

        if is_set(request, "follow"):
            return Response(200, content_type=stream_type(has_tty), stream=follow)
        return Response(200, earlier(), stream_type(has_tty))

    async def _attach(self, container: Container, request: Request) -> Response:
        """Send the container's output until its next exit. `compose up` attaches before it starts a container."""
        spec = container.spec
        streams = _wanted_streams(request)
        has_input = is_set(request, "stdin") and spec.has_stdin
        if has_input and spec.has_tty:
            refuse_interactive_shell(creation.command_of(spec, self._inventory.image_of(container)))

        def take_over(transport: asyncio.Transport, received: bytes) -> None:
            attached = Attached(transport, request, has_tty=spec.has_tty)

            def on_line(line: Line | None) -> None:
                if line is None:
                    attached.close()
                elif line.stream in streams:
                    attached.write(line.stream, line.data)

            if is_set(request, "logs"):
                for line in container.output.lines:
                    on_line(line)
            if not is_set(request, "stream"):
                attached.close()
                return
            container.output.followers.add(on_line)
            attached.on_closed = lambda: container.output.followers.discard(on_line)
            attached.on_interrupt = lambda: container.exit(INTERRUPTED)
            if has_input and not container.is_stdin_attached:
                container.is_stdin_attached = True
                attached.feed(container.stdin, received)

        return Response(200, take_over=take_over)


def _signal(request: Request, default: str) -> str:
    return (request.parameters().get("signal") or default).upper().removeprefix("SIG")


def _exit_code(signal: str) -> int:
    """Return how a signal stops a container. Docker kills a container that survives the signal of `stop`."""
    return TERMINATED if signal in ("TERM", "15", "INT", "2") else KILLED


def _wanted_streams(request: Request) -> list[int]:
    return [number for number, name in ((STDOUT, "stdout"), (STDERR, "stderr")) if is_set(request, name)]
