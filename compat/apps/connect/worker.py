"""Runs a Kafka Connect worker as a child process and calls its REST API. The MirrorMaker suite uses this too."""

from __future__ import annotations

import json
import subprocess
import urllib.error
import urllib.request
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from types import TracebackType
from typing import Any, Self

from compat.harness import kafka_jars
from compat.harness.ports import free_port
from compat.harness.targets import log4j_settings
from compat.harness.waiting import wait_until

VERSION = "4.3.1"
JARS = f"kafka-connect-{VERSION}"
TIMEOUT_S = 120.0
_JVM_OPTIONS = ("-Xmx384m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xshare:auto")


class ConnectProcess:
    """A JVM that runs the Connect class `main`.

    Each item of `files` becomes a properties file, whose path is passed as an argument. The process keeps its files in
    `folder` across restarts.
    """

    def __init__(self, main: str, jars: str, folder: Path, files: Sequence[Mapping[str, str]]) -> None:
        self._main, self._jars, self._folder = main, jars, folder
        self._log = folder / "log"
        self._process: subprocess.Popen[bytes] | None = None
        folder.mkdir(exist_ok=True)
        (folder / "log4j2.properties").write_text(log4j_settings("SYSTEM_ERR", "warn"))
        self._arguments = [
            _properties(folder / f"{number}.properties", settings) for number, settings in enumerate(files)
        ]

    def launch(self) -> None:
        """Start the process without waiting for it, so that several can start in parallel."""
        command = [
            kafka_jars.program("java"), *_JVM_OPTIONS,
            f"-Dlog4j2.configurationFile={self._folder / 'log4j2.properties'}", "-cp", kafka_jars.classpath(self._jars),
            f"org.apache.kafka.connect.{self._main}", *self._arguments,
        ]  # fmt: skip
        with open(self._log, "ab") as log:
            self._process = subprocess.Popen(
                command, cwd=self._folder, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def state(self) -> str:
        """Return the end of the log, for failure messages."""
        return self._log.read_text()[-4000:]

    def await_(self, what: str, condition: Callable[[], object]) -> None:
        """Poll `condition` until it is true. Raises RuntimeError if the process exits first.

        `what` describes the condition in error messages.
        """

        def holds() -> bool:
            if self._process is None or self._process.poll() is not None:
                raise RuntimeError(f"the process ended: {what}\n{self.state()}")
            return bool(condition())

        wait_until(holds, lambda: f"{what}\n{self.state()}", timeout_s=TIMEOUT_S, pause_s=0.1)

    def stop(self) -> int:
        """Send SIGTERM and return the exit status."""
        assert self._process is not None
        self._process.terminate()
        return self._process.wait(TIMEOUT_S)

    def kill(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None,
                 trace: TracebackType | None) -> None:  # fmt: skip
        self.kill()


class Worker(ConnectProcess):
    """A Connect worker with a REST API. In standalone mode, `connectors` has the configuration of each connector."""

    def __init__(
        self, main: str, folder: Path, settings: Mapping[str, str], connectors: Sequence[Mapping[str, str]] = ()
    ) -> None:
        self.address = f"127.0.0.1:{free_port()}"
        rest = {"listeners": f"http://{self.address}", "plugin.discovery": "service_load"}
        super().__init__(f"cli.{main}", JARS, folder, [{**settings, **rest}, *connectors])

    def ask(self, method: str, path: str, body: object = None) -> Any:
        """Call the REST API. Return None while the worker is starting (404) or rebalancing (409, 500, 503)."""
        request = urllib.request.Request(
            f"http://{self.address}{path}",
            data=None if body is None else json.dumps(body).encode(),
            headers={"Content-Type": "application/json"},
            method=method,
        )
        try:
            with urllib.request.urlopen(request, timeout=TIMEOUT_S) as response:
                return json.loads(response.read() or b"{}")
        except urllib.error.HTTPError as error:
            if error.code != 400:
                return None
            raise RuntimeError(f"{method} {path}: {error.read().decode()}") from error
        except OSError:
            return None

    def state(self) -> str:
        return f"{self.ask('GET', '/connectors?expand=status')}\n{super().state()}"


def _properties(path: Path, settings: Mapping[str, str]) -> str:
    path.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
    return str(path)


def line(number: int) -> str:
    """Return a numbered line for the file that a source connector reads.

    The line must be ASCII, because FileStreamSource counts its offset in characters, but skips bytes after a restart.
    """
    return f"line {number}"


def summary(lines: Sequence[str]) -> str:
    """Describe how many lines there are, and whether they are numbered 0, 1, 2, ... in order."""
    return f"{len(lines)} lines, {'in order' if lines == [line(n) for n in range(len(lines))] else 'NOT in order'}"
