"""Where the JVMs of Kafka run: on this machine, or in a container (`container.py`)."""

from __future__ import annotations

import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import IO, Protocol

from klamm.engine.installation import Installation
from klamm.system.processes import spawn_server


class Process(Protocol):
    """The part of `subprocess.Popen` that is needed to manage a JVM."""

    pid: int

    def poll(self) -> int | None: ...

    def wait(self, timeout: float | None = None) -> int: ...

    def terminate(self) -> None: ...

    def kill(self) -> None: ...


class Machine:
    """Runs JVMs on the local machine.

    The subclass `Container` runs them in a container, with the same paths and ports.
    """

    is_local = True

    def __init__(self, installation: Installation) -> None:
        self.installation = installation

    def settings(self, given: Mapping[str, str]) -> Mapping[str, str]:
        """Return the node settings, adapted so that the node is reachable at the addresses that they name."""
        return given

    def run(self, command: Sequence[str], timeout_s: float) -> tuple[int, str]:
        """Run a command, and return its exit status and output. Raises TimeoutExpired."""
        done = subprocess.run(
            command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=timeout_s,
            check=False,
        )  # fmt: skip
        return done.returncode, done.stdout.decode(errors="replace")

    def spawn(self, command: Sequence[str], directory: Path, log: IO[bytes]) -> Process:
        return spawn_server(command, directory, log)

    def close(self) -> None:
        """Release the machine's resources. Call it after the last process has exited."""
