"""A private PostgreSQL server for tests, with a temporary data directory and a free port of 127.0.0.1."""

from __future__ import annotations

import os
import secrets
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from compat.harness.kafka_jars import ROOT, cache_lock
from compat.harness.ports import free_port
from compat.harness.waiting import wait_until

_TIMEOUT_S = 60


@dataclass(frozen=True)
class Postgres:
    address: str
    environment: dict[str, str]
    """This process's environment, changed so that `psql` and other users of libpq connect to the server."""


def _installed() -> Path | None:
    """Return the folder with the server's programs. Debian keeps it off the PATH, and can have several versions."""
    if found := sorted(Path("/usr/lib/postgresql").glob("*/bin/initdb"), key=lambda each: float(each.parts[-3])):
        return found[-1].parent
    initdb = shutil.which("initdb")
    return Path(initdb).resolve().parent if initdb else None


def _programs() -> Path:
    with cache_lock("postgresql"):
        if _installed() is None:
            _run([ROOT / ".ci/need", "initdb:postgresql"])
    if (folder := _installed()) is None:
        raise RuntimeError("the package postgresql has no initdb in /usr/lib/postgresql: put its folder on the PATH")
    return folder


def _run(command: list[str | Path], **options: Any) -> None:
    done = subprocess.run(command, capture_output=True, text=True, check=False, **options)
    if done.returncode != 0:
        raise RuntimeError(f"{command[0]} exited with status {done.returncode}:\n{done.stdout}{done.stderr}")


@contextmanager
def _data_directory() -> Iterator[tuple[Path, dict[str, Any]]]:
    """Create an empty directory for PostgreSQL, and delete it afterwards.

    Yield its path, and the `subprocess` keyword arguments that run a program as the directory's owner.
    """
    directory = Path(tempfile.mkdtemp(prefix="compat-postgres-"))
    as_owner: dict[str, Any] = {"cwd": "/"}
    try:
        if os.geteuid() == 0:  # PostgreSQL refuses to run as root
            import pwd

            nobody = pwd.getpwnam("nobody")
            os.chown(directory, nobody.pw_uid, nobody.pw_gid)
            as_owner |= {"user": nobody.pw_uid, "group": nobody.pw_gid, "extra_groups": []}
        yield directory, as_owner
    finally:
        _run(["rm", "-rf", directory], **as_owner)  # under pytest, root cannot read another user's directory


@contextmanager
def postgres() -> Iterator[Postgres]:
    """Run PostgreSQL until the `with` block exits, and then delete its data. Raises RuntimeError if it does not start.

    If PostgreSQL is missing, the script `.ci/need` installs the Debian package, or says which one to install. The
    server has a random password, because every user of the machine can reach its port.
    """
    programs, port, password = _programs(), free_port(), secrets.token_hex(16)
    # The caller's own PG* variables could lead a client to another server.
    environment = {name: value for name, value in os.environ.items() if not name.startswith("PG")}
    environment |= {
        "PATH": f"{os.environ['PATH']}{os.pathsep}{programs}", "PGHOST": "127.0.0.1", "PGPORT": str(port),
        "PGUSER": "postgres", "PGPASSWORD": password, "PGDATABASE": "postgres",
    }  # fmt: skip
    with _data_directory() as (directory, as_owner), tempfile.TemporaryFile("w+") as log:
        data, password_file = directory / "data", directory / "password"
        _run(["tee", password_file], input=password, **as_owner)
        _run(
            [programs / "initdb", "-D", data, "--username=postgres", "--auth=scram-sha-256", "--pwfile", password_file,
             "--no-sync", "--no-locale", "--encoding=UTF8"],
            env=environment, timeout=_TIMEOUT_S, **as_owner,
        )  # fmt: skip
        server = subprocess.Popen(
            [programs / "postgres", "-D", data, "-h", "127.0.0.1", "-p", str(port), "--unix_socket_directories=",
             "--fsync=off", "--shared_buffers=16MB"],
            stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=environment, **as_owner,
        )  # fmt: skip

        def is_ready() -> bool:
            if server.poll() is not None:
                log.seek(0)
                raise RuntimeError(f"PostgreSQL exited with status {server.returncode}:\n{log.read()}")
            return subprocess.call([programs / "pg_isready", "--quiet"], env=environment) == 0

        try:
            wait_until(is_ready, "PostgreSQL accepts connections", timeout_s=_TIMEOUT_S, pause_s=0.05)
            yield Postgres(f"127.0.0.1:{port}", environment)
        finally:
            server.send_signal(signal.SIGQUIT)  # an immediate shutdown, which waits for no client
            server.wait(_TIMEOUT_S)
