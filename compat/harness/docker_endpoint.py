"""Runs `klamm testcontainers --socket`, and installs Compose. Neither ever uses this machine's container engine."""

from __future__ import annotations

import contextlib
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from klamm.engine.cache import cache_dir

_COMPOSE_VERSION: Final = "5.5.1"


class LastingEndpoint:
    """An endpoint whose socket, volumes and output are in `home`. `environ` is for its clients too."""

    def __init__(self, home: Path, options: tuple[str, ...]) -> None:
        self.home = home
        self.socket = home / "k.sock"
        self.address = f"unix://{self.socket}"
        self.environ = {name: value for name, value in os.environ.items() if not name.startswith(("DOCKER_", "XDG_"))}
        self.environ |= {"HOME": str(home), "DOCKER_HOST": self.address}
        self.command = [sys.executable, "-m", "klamm", "testcontainers", "--docker-host", "none"]
        self.command += ["--socket", str(self.socket), *options]
        self.start()

    def start(self) -> None:
        with open(self.home / "printed", "ab") as errors:
            self.process = subprocess.Popen(self.command, env=self.environ, stdout=subprocess.PIPE, stderr=errors)
        assert self.process.stdout is not None
        if not self.process.stdout.readline():
            raise RuntimeError(f"the endpoint did not start: {self.printed()}")

    def printed(self) -> str:
        return (self.home / "printed").read_text()

    def kill(self) -> None:
        with self.process:
            self.process.kill()

    def stop(self) -> int:
        with self.process:
            self.process.terminate()
            return self.process.wait()


@contextlib.contextmanager
def lasting_endpoint(*options: str) -> Iterator[LastingEndpoint]:
    with tempfile.TemporaryDirectory() as home:  # a socket needs a short path
        endpoint = LastingEndpoint(Path(home), options)
        try:
            yield endpoint
        finally:
            endpoint.stop()
        assert "Traceback" not in endpoint.printed(), endpoint.printed()


def compose_program() -> Path:
    """Return the path of Docker Compose, which micromamba installs from conda-forge on first use."""
    prefix = cache_dir() / f"compose-{_COMPOSE_VERSION}"
    program = prefix / "bin/docker-compose"
    if not program.exists():
        create = ["micromamba", "create", "-q", "-y", "-p", str(prefix), "--override-channels", "-c", "conda-forge"]
        subprocess.run([*create, "--no-deps", f"docker-compose={_COMPOSE_VERSION}"], check=True)
    return program
