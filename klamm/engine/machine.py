"""Where the JVMs of Kafka run: on this machine, or in a container (`container.py`)."""

from __future__ import annotations

import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import IO, Protocol

from klamm.engine.installation import Installation
from klamm.system.processes import spawn_server


class Process(Protocol):
    """What `subprocess.Popen` has, too."""

    pid: int

    def poll(self) -> int | None: ...

    def wait(self, timeout: float | None = None) -> int: ...

    def terminate(self) -> None: ...

    def kill(self) -> None: ...


class Machine:
    """This machine. Paths and ports are the same on every machine."""

    is_local = True

    def __init__(self, installation: Installation) -> None:
        self.installation = installation

    def settings(self, given: Mapping[str, str]) -> Mapping[str, str]:
        """The settings with which a node is reached at the addresses that `given` names."""
        return given

    def run(self, command: Sequence[str], timeout_s: float) -> tuple[int, str]:
        """The exit status and the output of a command. Raises TimeoutExpired."""
        done = subprocess.run(
            command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=timeout_s,
            check=False,
        )  # fmt: skip
        return done.returncode, done.stdout.decode(errors="replace")

    def spawn(self, command: Sequence[str], directory: Path, log: IO[bytes]) -> Process:
        return spawn_server(command, directory, log)

    def close(self) -> None:
        """Call it when no process is needed any more."""
