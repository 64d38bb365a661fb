"""Runs a server as a child process with a directory and a log file. `KafkaProcess` runs a Kafka node that way."""

from __future__ import annotations

import atexit
import hashlib
import os
import socket
import struct
import subprocess
import tempfile
import time
from abc import ABC, abstractmethod
from collections.abc import Sequence
from functools import cache, partial
from pathlib import Path
from typing import IO, Final

from klamm.engine import releases
from klamm.engine.cache import cache_dir, cache_lock
from klamm.engine.installation import Installation, log4j_settings
from klamm.engine.machine import Machine, Process
from klamm.system.processes import STOPPED_BEFORE_ITS_HANDLER, spawn_server
from klamm.system.properties import escape_for_java
from klamm.system.watchdog import Watchdog

START_TIMEOUT_S: Final = 90.0
STOP_TIMEOUT_S: Final = 60.0
JVM_OPTIONS: Final = ("-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1")
"""JVM options that shorten startup."""
_CLEAN_STATUSES: Final = (0, 130, 143, STOPPED_BEFORE_ITS_HANDLER)
"""The exit statuses that mean a clean shutdown.

A JVM exits with 143 on SIGTERM, and with 130 on Ctrl-C, which replaces SIGTERM on Windows.
"""


def answers_api_versions(port: int, timeout_s: float = 5.0, host: str = "127.0.0.1") -> bool:
    """Return whether a broker answers an ApiVersions v0 request without an error."""
    client_id = b"klamm-ready"
    body = struct.pack(">hhih", 18, 0, 1, len(client_id)) + client_id
    try:
        with socket.create_connection((host, port), timeout=timeout_s) as connection, connection.makefile("rb") as read:
            connection.sendall(struct.pack(">i", len(body)) + body)
            return read.read(10)[4:] == struct.pack(">ih", 1, 0)  # after the size: correlation id, error code
    except OSError:
        return False


class ServerProcess(ABC):
    """A server process that can be restarted. Its methods raise RuntimeError if it fails to start or stop.

    A subclass provides the command and the readiness check.
    """

    name: str
    start_timeout_s = START_TIMEOUT_S

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        directory.mkdir(parents=True, exist_ok=True)
        self.log_file = directory / "broker.log"
        """The file with the standard output and error of all runs."""
        self.started_in_s = 0.0
        """The duration of the last startup, from spawning the process to its first response."""
        self._process: Process | None = None
        self._began = 0.0

    @abstractmethod
    def _command(self) -> Sequence[str]: ...

    @abstractmethod
    def _is_ready(self) -> bool: ...

    @property
    def pid(self) -> int:
        if self._process is None:
            raise RuntimeError(f"{self.name} is not running")
        return self._process.pid

    @property
    def is_running(self) -> bool:
        """Whether the process was started and has not been stopped. This stays True after a crash: see `has_died`."""
        return self._process is not None

    @property
    def has_died(self) -> bool:
        """Whether the process has exited by itself."""
        return (process := self._process) is not None and process.poll() is not None

    def start(self) -> None:
        """Start the process and return when it serves."""
        self.launch()
        self.await_ready()

    def launch(self) -> None:
        """Start the process without waiting until it serves.

        A cluster's nodes must be started this way, because none can become ready before the others have started.
        """
        if self._process is not None:
            raise RuntimeError(f"{self.name} is running already")
        command = self._command()
        self._began = time.monotonic()
        with open(self.log_file, "ab") as log:
            self._process = self._spawn(command, log)
        atexit.register(self.kill)

    def await_ready(self) -> None:
        while not self.check_start():
            time.sleep(0.005)

    def check_start(self) -> bool:
        """Return whether the launched process serves. Raises RuntimeError with its log if it exited or timed out."""
        assert self._process is not None
        if self._is_ready():
            self.started_in_s = time.monotonic() - self._began
            return True
        if (status := self._process.poll()) is not None:
            self.kill()
            raise RuntimeError(f"{self.name} ended with status {status} before it served:\n{self.log_tail()}")
        if time.monotonic() > self._began + self.start_timeout_s:
            self.kill()
            raise RuntimeError(f"{self.name} did not serve within {self.start_timeout_s:g} s:\n{self.log_tail()}")
        return False

    def _spawn(self, command: Sequence[str], log: IO[bytes]) -> Process:
        return spawn_server(command, self.directory, log)

    def stop(self) -> None:
        """Send SIGTERM, and wait for the process to exit."""
        if self._process is not None:
            self.ask_to_stop()
            self.await_end()

    def ask_to_stop(self) -> None:
        """Send SIGTERM without waiting. Call `await_end` next."""
        if self._process is not None:
            self._process.terminate()

    def await_end(self) -> None:
        """Wait for the process to exit after `ask_to_stop`. Raises RuntimeError unless it exits cleanly and in time."""
        assert self._process is not None
        try:
            status = self._process.wait(STOP_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            self.kill()
            raise RuntimeError(
                f"{self.name} did not stop within {STOP_TIMEOUT_S:.0f} s of SIGTERM:\n{self.log_tail()}"
            ) from None
        self._ended()
        if status not in _CLEAN_STATUSES:
            raise RuntimeError(f"{self.name} ended with status {status} after SIGTERM:\n{self.log_tail()}")

    def kill(self) -> None:
        """Send SIGKILL, and wait for the process to exit."""
        if (process := self._process) is not None:
            process.kill()
            process.wait()
            self._ended()

    def log_tail(self, size_bytes: int = 6000) -> str:
        """Return the end of the log file, for error messages."""
        return self.log_file.read_bytes()[-size_bytes:].decode(errors="replace") if self.log_file.exists() else ""

    def _ended(self) -> None:
        self._process = None
        atexit.unregister(self.kill)


class KafkaProcess(ServerProcess):
    """A KRaft node, formatted with `kafka-storage` before its first start.

    A subclass sets `machine` and `properties`.
    """

    name = "kafka"
    properties: dict[str, str]
    cluster_id = "a2xhbW0tY29tcGF0LTAwMQ"
    log4j = ""
    """The log4j configuration. By default, INFO and above is logged."""
    _heap = "512m"
    _jvm_options: tuple[str, ...] = JVM_OPTIONS
    _is_formatted = False
    _guard: Watchdog | None = None

    @property
    @abstractmethod
    def machine(self) -> Machine: ...

    def allow_key_set(self, url: str) -> None:
        """Allow Kafka to fetch a JWKS from `url`. Kafka refuses any URL that is not listed in a JVM system property."""
        self._jvm_options += (f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={url}",)

    def _java(self, main_class: str, *arguments: str) -> list[str]:
        installation, log4j = self.machine.installation, self.directory / "log4j.properties"
        usual = log4j_settings("SYSTEM_OUT", "info", installation.release, org_apache_kafka_common_config="warn")
        log4j.write_text(self.log4j or usual)
        options = ["-Xshare:auto", *self._jvm_options, *self._archive_options()]
        return installation.java(main_class, *arguments, log4j=log4j, heap=self._heap, options=options)

    def _archive_options(self) -> Sequence[str]:
        has_archive = self.machine.is_local and set(JVM_OPTIONS) <= set(self._jvm_options)
        return _class_archive(self.machine.installation) if has_archive else ()

    def _command(self) -> Sequence[str]:
        file = self.directory / "server.properties"
        settings = self.machine.settings(self.properties)
        file.write_text("".join(f"{name}={escape_for_java(str(value))}\n" for name, value in settings.items()))
        if not self._is_formatted:
            self._format(file)
        return self._java("kafka.Kafka", str(file))

    def _format(self, settings: Path) -> None:
        arguments = [*self._format_arguments(), "--config", str(settings), f"--cluster-id={self.cluster_id}"]
        status, output = self.machine.run(
            self._java("kafka.tools.StorageTool", "format", *arguments), max(self.start_timeout_s, START_TIMEOUT_S)
        )
        if status != 0:
            raise RuntimeError(f"kafka-storage format failed:\n{output[:4000]}")
        self._is_formatted = True

    def _format_arguments(self) -> Sequence[str]:
        return [] if "controller.quorum.voters" in self.properties else ["--standalone"]

    def _spawn(self, command: Sequence[str], log: IO[bytes]) -> Process:
        if self.machine.is_local and os.name == "posix":
            self._guard = Watchdog(partial(spawn_server, command, self.directory, log), os.environ, has_own_group=False)
            return self._guard.process
        return self.machine.spawn(command, self.directory, log)

    def _ended(self) -> None:
        super()._ended()
        guard, self._guard = self._guard, None
        if guard is not None:
            guard.close()


class _Archiving(KafkaProcess):
    """A throwaway node that writes a JVM class data sharing archive when it stops."""

    def __init__(self, installation: Installation, archive: Path, port: int, controller_port: int) -> None:
        super().__init__(archive.parent)
        self._machine, self._archive, self._port = Machine(installation), archive, port
        self.properties = {
            "process.roles": "broker,controller",
            "node.id": "1",
            "listeners": f"PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller_port}",
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": f"1@127.0.0.1:{controller_port}",
            "log.dirs": str(self.directory / "data"),
        }

    @property
    def machine(self) -> Machine:
        return self._machine

    def _archive_options(self) -> Sequence[str]:
        return [f"-XX:ArchiveClassesAtExit={self._archive}"] if self._is_formatted else []

    def _is_ready(self) -> bool:
        return answers_api_versions(self._port)


@cache
def _class_archive(installation: Installation) -> tuple[str, ...]:
    """Return the JVM options for using a class data sharing archive.

    The archive halves the CPU time of starting and stopping a node. On first use, a node is started and stopped to
    write the archive. If that fails, nodes start without an archive.
    """
    from klamm.launch.ports import Ports

    # An archive is valid for one build of Java, and one set of jars.
    files = [
        (str(file), file.stat().st_mtime_ns) for file in (Path(installation.program).resolve(), *installation.jars)
    ]
    name = f"kafka-classes-{hashlib.sha256(repr(files).encode()).hexdigest()[:12]}"
    try:
        archive = cache_dir() / f"{name}.jsa"
        with cache_lock(name):
            if not archive.exists() and releases.numbers_of(installation.release) >= (4, 0) and os.name == "posix":
                with tempfile.TemporaryDirectory(dir=cache_dir()) as directory:
                    ports, new_archive = Ports(), Path(directory) / archive.name
                    node = _Archiving(installation, new_archive, ports.take("127.0.0.1"), ports.take("127.0.0.1"))
                    ports.release()
                    node.start()
                    node.stop()
                    new_archive.rename(archive)
    except (RuntimeError, OSError):
        return ()
    return (f"-XX:SharedArchiveFile={archive}",) if archive.exists() else ()
