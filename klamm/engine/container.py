"""Runs all Kafka nodes of a cluster in one apache/kafka container, which testcontainers starts.

Only the image's Java, jars and shell are used, not its startup scripts. So a node is formatted and started as it would
be on the host. The nodes reach each other over loopback. Paths and ports are the same inside and outside the container.
"""

from __future__ import annotations

import atexit
import contextlib
import re
import subprocess
import sys
import threading
import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from pathlib import Path
from typing import IO, Any, Final

from klamm.engine import releases
from klamm.engine.installation import Installation
from klamm.engine.machine import Machine, Process

IMAGE: Final = "apache/kafka"
_JARS: Final = Path("/opt/kafka/libs/*")
_LOOPBACK: Final = "127.0.0.1"
_UNTIL_ABANDONED: Final = 'while rm "$0"; do sleep 10; done'
"""The shell command that is the container's main process.

It deletes a file every 10 seconds, and exits if the file is missing. klamm keeps recreating the file while it runs, so
the container cannot outlive klamm.
"""
_RENEW_S: Final = 1.0
_LOGGED: Final = 'echo $$ > "$0.pid"; exec "$@" >> "$0" 2>&1'
_POLL_S: Final = 0.05
_KILLED: Final = 137


def engine_is_missing() -> str:
    """Return the reason why containers cannot be started, or "" if they can."""
    if sys.platform == "win32":
        return "a container cannot have the paths of Windows"
    try:
        from testcontainers.core.docker_client import DockerClient
    except ImportError:
        return "the Python package testcontainers is not installed (add it to klamm's Python environment)"
    try:
        with _engine_errors(), contextlib.closing(DockerClient().client) as client:
            client.ping()
    except RuntimeError as error:
        return f"no container engine answers ({error})"
    return ""


@contextlib.contextmanager
def _engine_errors() -> Iterator[None]:
    from docker.errors import DockerException

    try:
        yield
    except (DockerException, OSError) as error:
        raise RuntimeError(str(getattr(error, "explanation", None) or error)) from None


class Container(Machine):
    """A container that mounts `directories` and publishes `ports` on 127.0.0.1.

    All methods raise RuntimeError if the container engine fails.
    """

    is_local = False

    def __init__(self, version: str, directories: Sequence[Path], ports: Collection[int]) -> None:
        from testcontainers.core.container import DockerContainer

        super().__init__(Installation(version, (_JARS,), "java"))
        self._is_wanted, self._is_closed = directories[0] / "container-is-wanted", threading.Event()
        with _engine_errors():
            self._container: Any = DockerContainer(f"{IMAGE}:{version}")
        self._client = self._container.get_docker_client().client
        published: Any = {str(port): (_LOOPBACK, port) for port in ports}
        self._container.ports = published
        for directory in directories:
            self._container.with_volume_mapping(directory, str(directory), "rw")
        self._is_wanted.touch()
        threading.Thread(target=self._keep_alive, name="klamm-container", daemon=True).start()
        atexit.register(self.close)
        try:
            self._start(directories[0])
        except BaseException as error:
            self.close()
            if not isinstance(error, Exception):
                raise
            raise RuntimeError(f"cannot start a container of {self._container.image}: {error}") from None

    def _start(self, directory: Path) -> None:
        with _engine_errors():
            # New files must belong to the current user. With a rootless engine, that user is root inside the container.
            is_rootless = "name=rootless" in (self._client.info().get("SecurityOptions") or ())
            owner = directory.stat()
            self._container.with_kwargs(
                entrypoint=["sh", "-c", _UNTIL_ABANDONED, str(self._is_wanted)],
                user="0:0" if is_rootless else f"{owner.st_uid}:{owner.st_gid}",
                security_opt=["label=disable"],  # or SELinux refuses the directories
                auto_remove=True,
            )
            self._container.with_command(["sh"]).start()
        mark = directory / "container-has-started"
        with contextlib.suppress(RuntimeError):
            self.run(["touch", str(mark)], 0)
        if not mark.exists():
            raise RuntimeError(f"it cannot write to {directory}, as with an engine on another machine")

    def _keep_alive(self) -> None:
        while not self._is_closed.wait(_RENEW_S):
            with contextlib.suppress(OSError):
                self._is_wanted.touch()

    def settings(self, given: Mapping[str, str]) -> Mapping[str, str]:
        """Return the settings with the listeners bound to all interfaces.

        This is needed because a published port cannot reach a listener on the container's loopback interface.
        """
        advertised = given["listeners"].split(",")
        if not releases.has_dynamic_quorum(self.installation.release):
            advertised = [each for each in advertised if not each.startswith(given["controller.listener.names"])]
        listeners = given["listeners"].replace(f"://{_LOOPBACK}:", "://:")
        return {
            **({"advertised.listeners": ",".join(advertised)} if advertised else {}),
            **given,
            "listeners": listeners,
        }

    def run(self, command: Sequence[str], timeout_s: float) -> tuple[int, str]:
        """Run a command in the container. `timeout_s` is unused, because the Docker client has its own timeout."""
        with _engine_errors():
            status, output = self._container.exec(list(command))
        return status, output.decode(errors="replace")

    def spawn(self, command: Sequence[str], directory: Path, log: IO[bytes]) -> Process:
        pid_file = Path(f"{log.name}.pid")
        pid_file.unlink(missing_ok=True)
        with _engine_errors():
            name, api = self._container.get_wrapped_container().id, self._client.api
            run = api.exec_create(name, ["sh", "-c", _LOGGED, log.name, *command], workdir=str(directory))["Id"]
            api.exec_start(run, detach=True)
        return _Executed(self, run, pid_file)

    def status_of(self, run: str) -> int | None:
        """Return the exit status of a command that `spawn` has started, or None while it is running."""
        try:
            with _engine_errors():
                state = self._client.api.exec_inspect(run)
        except RuntimeError:  # the container is gone
            return _KILLED
        return None if state["Running"] else state["ExitCode"]

    def close(self) -> None:
        """Remove the container with all its processes."""
        if not self._is_closed.is_set():
            self._is_closed.set()
            atexit.unregister(self.close)
            with contextlib.suppress(RuntimeError), _engine_errors():  # it has exited, or will soon
                if self._container.status != "not_started":
                    self._container.get_wrapped_container().kill()  # removing it with podman would wait for SIGTERM
            with contextlib.suppress(RuntimeError), _engine_errors():
                self._container.stop()


class _Executed:
    """A `Process` in a container. Its `pid` is 0, because the process may not exist on the host."""

    def __init__(self, container: Container, run: str, pid_file: Path) -> None:
        self.pid = 0
        self._container, self._run, self._pid_file = container, run, pid_file
        self._status: int | None = None

    def poll(self) -> int | None:
        if self._status is None:
            self._status = self._container.status_of(self._run)
        return self._status

    def wait(self, timeout: float | None = None) -> int:
        began = time.monotonic()
        while (status := self.poll()) is None:
            if timeout is not None and time.monotonic() > began + timeout:
                raise subprocess.TimeoutExpired("java", timeout)
            time.sleep(_POLL_S)
        return status

    def terminate(self) -> None:
        self._signal("TERM")

    def kill(self) -> None:
        self._signal("KILL")

    def _signal(self, name: str) -> None:
        while self.poll() is None:
            if self._pid_file.exists() and (match := re.fullmatch(r"([0-9]+)\n", self._pid_file.read_text())):
                self._container.run(["sh", "-c", f"kill -{name} {match[1]}"], 0)
                return
            time.sleep(_POLL_S)
