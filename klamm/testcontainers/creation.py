"""Reads the request that creates a container: its command, ports, mounts, networks and health check."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Mapping
from functools import partial
from pathlib import Path
from typing import Any, Final

from klamm.testcontainers.container import RUNNING, Container
from klamm.testcontainers.errors import Refused
from klamm.testcontainers.images import Image
from klamm.testcontainers.output import STDERR, STDOUT
from klamm.testcontainers.shell.interpreter import Shell, Streams

_REFUSED_OPTIONS: Final = ("VolumesFrom", "Links", "NetworkDisabled")
_HONOURED_OPTIONS: Final = (
    "Image", "Env", "Cmd", "Entrypoint", "Hostname", "Labels", "ExposedPorts", "Healthcheck", "Tty", "WorkingDir",
    "HostConfig", "NetworkingConfig", "NetworkMode", "PortBindings", "PublishAllPorts", "Binds", "Mounts", "AutoRemove",
)  # fmt: skip
_HARMLESS_OPTIONS: Final = (
    "AttachStdin", "AttachStdout", "AttachStderr", "OpenStdin", "StdinOnce", "User", "Privileged", "Volumes", "name",
    "platform", "StopTimeout", "SecurityOpt", "UsernsMode",
)  # fmt: skip
"""The options that make no difference, because klamm's containers have no users, permissions or standard input."""
_CHECK_INTERVAL_S: Final = 0.1
_CHECK_RETRIES: Final = 3


def check_options(container: Container) -> None:
    """Refuse the options that would change what a test sees, and warn about the others that have no effect."""
    given = {name for name, value in {**container.config, **container.options}.items() if _is_given(value)}
    for name in sorted(given.intersection(_REFUSED_OPTIONS)):
        raise Refused(f"klamm's containers do not support the option {name}")
    if (mode := str(container.options.get("NetworkMode")).partition(":")[0]) in ("container", "none"):
        raise Refused(f"klamm's containers do not support the network mode `{mode}`")
    for name in sorted(given - {*_HONOURED_OPTIONS, *_HARMLESS_OPTIONS}):
        container.warn(f"the option {name} has no effect")


def _is_given(value: Any) -> bool:
    """Return whether an option differs from its default. Some clients send every option, with empty values."""
    if isinstance(value, dict):
        return any(name.startswith("/") or _is_given(each) for name, each in value.items())
    return any(map(_is_given, value)) if isinstance(value, list) else bool(value) and value not in ("no", -1)


def mount(container: Container, volumes: Path) -> None:
    """Add the container's mounts. A named volume is a folder in `volumes`, which lasts as long as the endpoint."""
    mounts = []
    for bind in container.options.get("Binds") or ():
        source, target, flags = [*bind.split(":"), ""][:3]
        mounts.append((source, target, "ro" in flags.split(",")))
    given = (each for each in container.options.get("Mounts") or () if each.get("Source"))
    mounts += [(each["Source"], each["Target"], bool(each.get("ReadOnly"))) for each in given]
    for source, target, is_read_only in mounts:
        if not source.startswith("/"):
            (source := volumes / source.encode().hex()).mkdir(parents=True, exist_ok=True)
        container.files.mount(Path(source), target, is_read_only=is_read_only)


def aliases(config: Mapping[str, Any]) -> dict[str, list[str]]:
    """Return the aliases of a new container, by the name or the id of each of its networks."""
    endpoints = (config.get("NetworkingConfig") or {}).get("EndpointsConfig") or {}
    found = {network: list((each or {}).get("Aliases") or ()) for network, each in endpoints.items()}
    mode = (config.get("HostConfig") or {}).get("NetworkMode") or "default"
    return found if mode == "default" and found else {"bridge" if mode == "default" else mode: [], **found}


def wanted_ports(container: Container, image: Image) -> dict[int, list[int]]:
    """Return the ports to open on this machine, by the container's port. 0 stands for any free port."""
    if container.options.get("NetworkMode") == "host":
        return {}
    bindings = dict(container.options.get("PortBindings") or {})
    if container.options.get("PublishAllPorts"):
        bindings = {
            **dict.fromkeys([*map(str, image.ports), *(container.config.get("ExposedPorts") or ())]),
            **bindings,
        }
    wanted: dict[int, list[int]] = {}
    for port, hosts in bindings.items():
        numbers = [str(each.get("HostPort") or 0) for each in hosts or [{}]]
        match = re.fullmatch(r"([0-9]{1,5})(/tcp)?", port)
        if match is None or not all(re.fullmatch("[0-9]{1,5}", each) and int(each) < 65536 for each in numbers):
            raise Refused(f"klamm can publish only single TCP ports, not {port} as {' and '.join(numbers)}")
        wanted[int(match[1])] = sorted(set(map(int, numbers)), reverse=True)
    return wanted


def command_of(container: Container, image: Image) -> list[str]:
    """Return the container's entry point and command. As with Docker, an own entry point drops the image's command."""
    entry_point, command = (_words(container.config.get(key)) for key in ("Entrypoint", "Cmd"))
    if not entry_point:
        return [*image.entry_point, *(command or image.command)]
    return [*filter(None, entry_point), *command] or list(image.command)


def _words(value: str | list[str] | None) -> list[str]:
    return [value] if isinstance(value, str) and value else [str(each) for each in value or ()]


async def run_command(container: Container, image: Image) -> int:
    """Run the container's command and its health check, and return the command's exit status."""
    test = _words((container.config.get("Healthcheck") or {}).get("Test"))
    if test[1:]:
        container.health = "starting"
        container.background(_check_health(container, image, test[1:] if test[0] == "CMD" else ["sh", "-c", test[1]]))
    streams = Streams(b"", partial(container.output.write, STDOUT), partial(container.output.write, STDERR))
    shell = Shell(container, image.programs, is_main=True)
    return await shell.run_process(lambda child: child.run(command_of(container, image), streams))


async def _check_health(container: Container, image: Image, words: list[str]) -> None:
    """Repeat a health check. The first success comes sooner than with Docker, which first waits for an interval."""
    check, failures = container.config["Healthcheck"], 0
    interval_s, timeout_s = ((check.get(name) or 30e9) / 1e9 for name in ("Interval", "Timeout"))
    while not container.open_ports:
        await asyncio.sleep(_CHECK_INTERVAL_S)
    while True:
        shell = Shell(container, image.programs)
        try:
            async with asyncio.timeout(timeout_s):
                has_passed = not await shell.run_process(lambda child: child.run(words, Streams(b"", len, len)))
        except TimeoutError:
            has_passed = False
        failures = 0 if has_passed and container.status == RUNNING else failures + 1
        if not failures or failures >= (check.get("Retries") or _CHECK_RETRIES):
            container.health = "unhealthy" if failures else "healthy"
        await asyncio.sleep(interval_s)
