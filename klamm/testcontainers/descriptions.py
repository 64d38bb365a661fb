"""Describes klamm's containers, images and endpoint in the JSON of Docker's API."""

from __future__ import annotations

import hashlib
import os
import platform
from collections.abc import Iterable
from typing import Final

from klamm import __version__
from klamm.server.config.sources.profiles import DEFAULT_HOST
from klamm.testcontainers.container import EXITED, PAUSED, RESTARTING, RUNNING, Container
from klamm.testcontainers.creation import command_of, image_volumes
from klamm.testcontainers.health import Health, HealthStatus
from klamm.testcontainers.images import Image
from klamm.testcontainers.networks import Network
from klamm.testcontainers.output import time_text
from klamm.testcontainers.skipping import SKIPPED
from klamm.testcontainers.volumes import Volume

API_VERSION: Final = "1.44"
_DOCKER_VERSION: Final = "25.0.0"
"""The release of Docker that has `API_VERSION`."""
_ARCHITECTURE: Final = "arm64" if platform.machine().lower() in ("arm64", "aarch64") else "amd64"


def version() -> dict[str, object]:
    return {
        "Platform": {"Name": f"klamm {__version__}"}, "Version": _DOCKER_VERSION, "ApiVersion": API_VERSION,
        "MinAPIVersion": "1.24", "Os": "linux", "Arch": _ARCHITECTURE,
    }  # fmt: skip


def info() -> dict[str, object]:
    return {
        "Name": "klamm", "ServerVersion": _DOCKER_VERSION, "OperatingSystem": f"klamm {__version__}", "OSType": "linux",
        "Architecture": platform.machine(), "NCPU": os.cpu_count() or 1, "Labels": [], "Runtimes": {},
        "MemTotal": 0, "SecurityOptions": [],
        "IndexServerAddress": "https://index.docker.io/v1/",
    }  # fmt: skip


def image_id(name: str) -> str:
    return f"sha256:{hashlib.sha256(name.encode()).hexdigest()}"


def image_details(name: str, image: Image) -> dict[str, object]:
    config = {
        "Env": [],
        "Labels": {},
        "Cmd": image.command,
        "Volumes": {path: {} for path in image_volumes(name)},
        "ExposedPorts": {f"{each}/tcp": {} for each in image.ports},
    }
    return {
        "Id": image_id(name), "RepoTags": [name], "RepoDigests": [], "Created": time_text(1), "Size": 0,
        "Os": "linux", "Architecture": _ARCHITECTURE, "Config": config, "ContainerConfig": config,
    }  # fmt: skip


def network_members(members: Iterable[Container]) -> dict[str, object]:
    return {each.id: {"Name": each.name} for each in members}


def network(network: Network, members: Iterable[Container]) -> dict[str, object]:
    return {
        "Id": network.id, "Name": network.name, "Driver": "bridge", "Scope": "local", "Created": time_text(1),
        "IPAM": {"Driver": "default", "Config": [{"Subnet": "192.0.2.0/24", "Gateway": DEFAULT_HOST}]},
        "Labels": network.labels, "Containers": network_members(members), "Options": {},
    }  # fmt: skip


def volume(volume: Volume) -> dict[str, object]:
    return {
        "Name": volume.name, "Driver": "local", "Scope": "local", "Mountpoint": str(volume.data),
        "Labels": volume.labels, "Options": {},
    }  # fmt: skip


def _networks(container: Container) -> dict[str, object]:
    address = {"IPAddress": container.ip if container.is_up else "", "IPPrefixLen": 24, "Gateway": DEFAULT_HOST}
    return {
        name: {"NetworkID": each.network_id, "Aliases": each.aliases, **address}
        for name, each in container.networks.items()
    }


def _mounts(container: Container) -> list[object]:
    rows: list[object] = []
    for each in container.spec.mounts:
        row = {"Type": "bind", "Source": each.source, "Destination": each.target, "RW": not each.is_read_only}
        if each.is_volume:
            row |= {"Type": "volume", "Name": each.source, "Source": str(container.volumes[each.source].data)}
        rows.append(row)
    return rows


def _health(health: Health) -> dict[str, object]:
    log = [
        {
            "Start": time_text(each.began_s),
            "End": time_text(each.ended_s),
            "ExitCode": each.exit_code,
            "Output": each.output,
        }
        for each in health.probes
    ]
    return {"Status": health.status, "FailingStreak": health.failures, "Log": log}


def _status_text(container: Container) -> str:
    """Return the column STATUS of `docker ps`. In no state may a skipped service look as if it had run."""
    if container.kind == SKIPPED and container.status == RUNNING:
        return "Up (skipped)"
    text = _dockers_status_text(container)
    return f"{text} (skipped)" if container.kind == SKIPPED else text


def _dockers_status_text(container: Container) -> str:
    if container.status in (EXITED, RESTARTING):
        return f"{container.status.title()} ({container.exit_code})"
    if not container.is_up:
        return "Created"
    if container.status == PAUSED:
        return "Up (Paused)"
    if container.health is None:
        return "Up"
    if container.health.status is HealthStatus.STARTING:
        return "Up (health: starting)"
    return f"Up ({container.health.status})"


def _published(container: Container) -> list[tuple[int, int]]:
    published = container.ports.published if container.is_up else {}
    return [(port, number) for port, numbers in published.items() for number in numbers]


def container_details(container: Container, image: Image) -> dict[str, object]:
    """Return the response to `GET /containers/{id}/json`."""
    given = container.spec.given.values | {"Image": container.spec.image}
    path, *arguments = command_of(container.spec, image)
    ports: dict[str, list[dict[str, str]]] = {}
    for port, number in _published(container):
        # The sockets are on loopback, but the libraries look for Docker's usual entry.
        ports.setdefault(f"{port}/tcp", []).append({"HostIp": "0.0.0.0", "HostPort": str(number)})
    state = {
        "Status": container.status, "Running": container.is_up, "Paused": container.status == PAUSED,
        "Restarting": container.status == RESTARTING, "OOMKilled": False, "Dead": False,
        "Pid": os.getpid() if container.is_up else 0, "ExitCode": container.exit_code, "Error": container.error,
        "StartedAt": time_text(container.started_s), "FinishedAt": time_text(container.finished_s),
    }  # fmt: skip
    if container.health is not None:
        state["Health"] = _health(container.health)
    config = {"Env": [], "Labels": {}, "Tty": False, **given, "Hostname": container.hostname}
    options = {"PortBindings": {}, **container.spec.given.child("HostConfig").values}
    return {
        "Id": container.id, "Name": f"/{container.name}", "Created": time_text(container.created_s), "Path": path,
        "Args": arguments, "Image": image_id(container.spec.image), "State": state, "Mounts": _mounts(container),
        "RestartCount": container.restart_count, "Platform": "linux",
        "Config": {key: value for key, value in config.items() if key not in ("HostConfig", "NetworkingConfig")},
        "HostConfig": options | {"NetworkMode": container.spec.network_mode},
        "NetworkSettings": {"Ports": ports, "Networks": _networks(container), "IPAddress": container.ip},
    }  # fmt: skip


def container_summary(container: Container, image: Image) -> dict[str, object]:
    """Return a container's row in the response to `GET /containers/json`."""
    ports = [
        {"IP": "0.0.0.0", "PrivatePort": port, "PublicPort": number, "Type": "tcp"}
        for port, number in _published(container)
    ]
    return {
        "Id": container.id, "Names": [f"/{container.name}"], "Image": container.spec.image,
        "ImageID": image_id(container.spec.image), "Command": " ".join(command_of(container.spec, image)),
        "Created": int(container.created_s), "Ports": ports, "Labels": container.spec.labels,
        "State": container.status, "Status": _status_text(container),
        "NetworkSettings": {"Networks": _networks(container)},
        "HostConfig": {"NetworkMode": container.spec.network_mode}, "Mounts": _mounts(container),
    }  # fmt: skip
