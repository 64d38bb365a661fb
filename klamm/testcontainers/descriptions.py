"""Describes klamm's containers, images and endpoint in the JSON of Docker's API."""

from __future__ import annotations

import hashlib
import os
import platform
from typing import Any, Final

from klamm import __version__
from klamm.server.config.sources.profiles import DEFAULT_HOST
from klamm.testcontainers.container import EXITED, PAUSED, Container
from klamm.testcontainers.creation import command_of
from klamm.testcontainers.images import Image
from klamm.testcontainers.output import time_text

API_VERSION: Final = "1.44"
_DOCKER_VERSION: Final = "25.0.0"
"""The release of Docker that has `API_VERSION`."""
_ARCHITECTURE: Final = "arm64" if platform.machine().lower() in ("arm64", "aarch64") else "amd64"


def version() -> dict[str, Any]:
    return {
        "Platform": {"Name": f"klamm {__version__}"}, "Version": _DOCKER_VERSION, "ApiVersion": API_VERSION,
        "MinAPIVersion": "1.24", "Os": "linux", "Arch": _ARCHITECTURE,
    }  # fmt: skip


def info() -> dict[str, Any]:
    return {
        "Name": "klamm", "ServerVersion": _DOCKER_VERSION, "OperatingSystem": f"klamm {__version__}", "OSType": "linux",
        "Architecture": platform.machine(), "NCPU": os.cpu_count() or 1, "Labels": [], "Runtimes": {},
        "MemTotal": 0, "SecurityOptions": [],
        "IndexServerAddress": "https://index.docker.io/v1/",
    }  # fmt: skip


def image_id(name: str) -> str:
    return f"sha256:{hashlib.sha256(name.encode()).hexdigest()}"


def image_details(name: str, image: Image) -> dict[str, Any]:
    config = {
        "Env": [],
        "Labels": {},
        "Cmd": image.command,
        "ExposedPorts": {f"{each}/tcp": {} for each in image.ports},
    }
    return {
        "Id": image_id(name), "RepoTags": [name], "RepoDigests": [], "Created": time_text(1), "Size": 0,
        "Os": "linux", "Architecture": _ARCHITECTURE, "Config": config, "ContainerConfig": config,
    }  # fmt: skip


def network(network_id: str, name: str, labels: dict[str, str]) -> dict[str, Any]:
    return {
        "Id": network_id, "Name": name, "Driver": "bridge", "Scope": "local", "Created": time_text(1), "Labels": labels,
        "IPAM": {"Driver": "default", "Config": [{"Subnet": "192.0.2.0/24", "Gateway": DEFAULT_HOST}]},
        "Containers": {}, "Options": {},
    }  # fmt: skip


def _networks(container: Container) -> dict[str, Any]:
    address = {"IPAddress": container.ip if container.is_up else "", "IPPrefixLen": 24, "Gateway": DEFAULT_HOST}
    return {name: {"NetworkID": name, "Aliases": aliases, **address} for name, aliases in container.networks.items()}


def _published(container: Container) -> list[tuple[int, int]]:
    published = container.ports.published if container.is_up else {}
    return [(port, number) for port, numbers in published.items() for number in numbers]


def container_details(container: Container, image: Image) -> dict[str, Any]:
    """Return the response to `GET /containers/{id}/json`."""
    given = {key: value for key, value in container.config.items() if value is not None}
    path, *arguments = command_of(container, image)
    ports: dict[str, list[dict[str, str]]] = {}
    for port, number in _published(container):
        # The sockets are on loopback, but the libraries look for Docker's usual entry.
        ports.setdefault(f"{port}/tcp", []).append({"HostIp": "0.0.0.0", "HostPort": str(number)})
    state = {
        "Status": container.status, "Running": container.is_up, "Paused": container.status == PAUSED,
        "Restarting": False, "OOMKilled": False, "Dead": False, "Pid": os.getpid() if container.is_up else 0,
        "ExitCode": container.exit_code, "Error": container.error,
        "StartedAt": time_text(container.started_s), "FinishedAt": time_text(container.finished_s),
        **({"Health": {"Status": container.health, "FailingStreak": 0, "Log": []}} if container.health else {}),
    }  # fmt: skip
    config = {"Env": [], "Labels": {}, "Tty": False, **given, "Hostname": container.hostname}
    options = {"PortBindings": {}, **{key: value for key, value in container.options.items() if value is not None}}
    return {
        "Id": container.id, "Name": f"/{container.name}", "Created": time_text(container.created_s), "Path": path,
        "Args": arguments, "Image": image_id(given["Image"]), "State": state, "RestartCount": 0, "Mounts": [],
        "Platform": "linux",
        "Config": {key: value for key, value in config.items() if key not in ("HostConfig", "NetworkingConfig")},
        "HostConfig": options | {"NetworkMode": options.get("NetworkMode") or "bridge"},
        "NetworkSettings": {"Ports": ports, "Networks": _networks(container), "IPAddress": container.ip},
    }  # fmt: skip


def container_summary(container: Container, image: Image) -> dict[str, Any]:
    """Return a container's row in the response to `GET /containers/json`."""
    ports = [
        {"IP": "0.0.0.0", "PrivatePort": port, "PublicPort": number, "Type": "tcp"}
        for port, number in _published(container)
    ]
    status = f"Exited ({container.exit_code})" if container.status == EXITED else "Up" if container.is_up else "Created"
    return {
        "Id": container.id, "Names": [f"/{container.name}"], "Image": container.config["Image"],
        "ImageID": image_id(container.config["Image"]), "Command": " ".join(command_of(container, image)),
        "Created": int(container.created_s), "Ports": ports, "Labels": container.config.get("Labels") or {},
        "State": container.status, "Status": status, "NetworkSettings": {"Networks": _networks(container)},
        "HostConfig": {"NetworkMode": container.options.get("NetworkMode") or "bridge"}, "Mounts": [],
    }  # fmt: skip
