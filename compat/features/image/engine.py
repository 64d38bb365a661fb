"""Finds and runs a container engine: Docker, or podman, which needs no running daemon.

`Engine.run` runs an engine command. `Engine.service()` is for programs that use Docker's API, such as testcontainers.
Only the standard library is needed, so `make image` works without a virtual environment.
"""

from __future__ import annotations

import atexit
import json
import os
import resource
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path

IMAGE = "klamm:8.3.0"
"""Confluent's version with Kafka 4.3: some modules of testcontainers read it."""

_START_TIMEOUT_S = 20
_PODMAN_SETTINGS = """\
[containers]
default_ulimits = ["nofile={files}:{files}", "nproc={processes}:{processes}"]
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
# testcontainers starts brokers from a shell, which does not pass on SIGTERM.
stop_timeout = 1
runtime = "runc"
conmon_path = {conmon}
helper_binaries_dir = {helpers}
# Clients of Docker's API find images that were built here by their short names.
compat_api_enforce_docker_hub = false
[engine.runtimes]
runc = {runc}
"""


class NoEngine(RuntimeError):
    """Neither Docker nor podman can run containers here."""


class Engine:
    """`program` is docker or podman, `environment` that of its commands."""

    def __init__(self, program: str, environment: Mapping[str, str]) -> None:
        self.program = program
        self.environment = dict(environment)

    @property
    def is_podman(self) -> bool:
        return self.program == "podman"

    def run(self, *arguments: str, timeout_s: float = 120) -> str:
        """Run a command and return its standard output. Raises RuntimeError if it fails."""
        done = self._run(arguments, timeout_s)
        if done.returncode:
            said = (done.stdout + done.stderr)[-4000:]
            raise RuntimeError(f"{self.program} {' '.join(arguments)}: status {done.returncode}\n{said}")
        return done.stdout

    def succeeds(self, *arguments: str, timeout_s: float = 120) -> bool:
        """Whether the exit status of a command is 0."""
        return self._run(arguments, timeout_s).returncode == 0

    def logs(self, container: str) -> str:
        """What a container wrote."""
        done = self._run(["logs", container], 60)
        return done.stdout + done.stderr

    def _run(self, arguments: Sequence[str], timeout_s: float) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [self.program, *arguments], env=self.environment, stdin=subprocess.DEVNULL, capture_output=True, text=True,
            timeout=timeout_s, check=False,
        )  # fmt: skip

    @contextmanager
    def service(self, directory: Path) -> Iterator[dict[str, str]]:
        """The environment for clients of Docker's API. podman serves it on a socket in `directory` for that time."""
        if not self.is_podman:
            yield self.environment
            return
        socket = directory / "podman.sock"
        with open(directory / "podman.log", "wb") as log:
            service = subprocess.Popen(
                ["podman", "system", "service", "--time=0", f"unix://{socket}"],
                env=self.environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log,
            )  # fmt: skip
        try:
            deadline = time.monotonic() + _START_TIMEOUT_S
            while not socket.exists():
                if service.poll() is not None or time.monotonic() > deadline:
                    raise NoEngine(f"podman system service: {(directory / 'podman.log').read_text()[-2000:]}")
                time.sleep(0.05)
            yield {
                **self.environment,
                "DOCKER_HOST": f"unix://{socket}",
                # Its cleaner needs an image of its own; tests remove their containers.
                "TESTCONTAINERS_RYUK_DISABLED": "true",
                "TESTCONTAINERS_HOST_OVERRIDE": "127.0.0.1",
                "TESTCONTAINERS_CONNECTION_MODE": "docker_host",
            }
        finally:
            service.terminate()
            service.wait()


def find_engine(programs: Sequence[str] = ("docker", "podman")) -> Engine:
    """Return the first of `programs` that can run containers. Raises NoEngine."""
    reasons = []
    for program in programs:
        if shutil.which(program) is None:
            reasons.append(f"{program} is not installed")
            continue
        environment = dict(os.environ)
        if program == "podman":
            environment |= {"CONTAINERS_CONF": str(_podman_settings()), "PODMAN_IGNORE_CGROUPSV1_WARNING": "1"}
        engine = Engine(program, environment)
        try:
            engine.run("info", timeout_s=60)
        except (RuntimeError, subprocess.TimeoutExpired) as error:
            reasons.append(str(error).strip().replace("\n", " ")[-300:])
        else:
            return engine
    raise NoEngine("no container engine: " + "; ".join(reasons))


def _podman_settings() -> Path:
    """A settings file for podman that works without systemd, and where a process cannot raise its limits.

    The programs that podman needs may be in /usr, or beside it in an environment of conda.
    """
    hard = [resource.getrlimit(kind)[1] for kind in (resource.RLIMIT_NOFILE, resource.RLIMIT_NPROC)]
    files, processes = (min(limit, 4096) if limit > 0 else 4096 for limit in hard)
    prefixes = [str(Path(shutil.which("podman") or "/usr/bin/podman").resolve().parent.parent), "/usr"]
    text = _PODMAN_SETTINGS.format(
        files=files,
        processes=processes,
        conmon=json.dumps([f"{prefix}/bin/conmon" for prefix in prefixes]),
        runc=json.dumps([f"{prefix}/{name}/runc" for prefix in prefixes for name in ("bin", "sbin")]),
        helpers=json.dumps(
            [f"{prefix}/{name}" for prefix in prefixes for name in ("bin", "lib/podman", "libexec/podman")]
        ),
    )
    folder = tempfile.mkdtemp(prefix="klamm-podman-")
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    path = Path(folder) / "containers.conf"
    path.write_text(text)
    return path
