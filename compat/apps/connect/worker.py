"""Runs a Kafka Connect worker as a child process and calls its REST API. MirrorMaker shares the process handling."""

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
    """`main` with one argument for each of `files`, its properties. `folder` has its files, also after a restart."""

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
        """Start the process and do not wait: several can start side by side."""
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
        """For the report of a failure."""
        return self._log.read_text()[-4000:]

    def await_(self, what: str, condition: Callable[[], object]) -> None:
        """Wait for a condition while the process runs."""

        def holds() -> bool:
            if self._process is None or self._process.poll() is not None:
                raise RuntimeError(f"the process ended: {what}\n{self.state()}")
            return bool(condition())

        wait_until(holds, lambda: f"{what}\n{self.state()}", timeout_s=TIMEOUT_S, pause_s=0.1)

    def stop(self) -> int:
        """SIGTERM; the exit status."""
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
    """A worker with its REST interface. The standalone one gets the properties of its `connectors`."""

    def __init__(
        self, main: str, folder: Path, settings: Mapping[str, str], connectors: Sequence[Mapping[str, str]] = ()
    ) -> None:
        self.address = f"127.0.0.1:{free_port()}"
        rest = {"listeners": f"http://{self.address}", "plugin.discovery": "service_load"}
        super().__init__(f"cli.{main}", JARS, folder, [{**settings, **rest}, *connectors])

    def ask(self, method: str, path: str, body: object = None) -> Any:
        """The response of the REST interface. None while the worker starts (404) or rebalances (409, 500, 503)."""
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
    """Numbered lines for the source; ASCII, see README.md."""
    return f"line {number}"


def summary(lines: Sequence[str]) -> str:
    """How many lines there are, and whether they are the first ones in their order."""
    return f"{len(lines)} lines, {'in order' if lines == [line(n) for n in range(len(lines))] else 'NOT in order'}"
