"""Decides what a new container gets: its options, command, ports and mounts."""

from __future__ import annotations

import re
from collections.abc import Callable
from pathlib import Path, PurePosixPath
from typing import Final

from klamm.launch.image import DATA_DIR
from klamm.testcontainers import unused_fields
from klamm.testcontainers.broker_tools import tool_ports
from klamm.testcontainers.container import Container
from klamm.testcontainers.docker_requests import ContainerSpec, Mount
from klamm.testcontainers.errors import ApiError, Refused
from klamm.testcontainers.images import IMAGES, Image
from klamm.testcontainers.options import Options
from klamm.testcontainers.skipping import SKIPPED
from klamm.testcontainers.volumes import Volume

_REFUSED_OPTIONS: Final = ("VolumesFrom", "NetworkDisabled")


def check(spec: ContainerSpec, image: Image, options: Options) -> None:
    """Refuse the options that klamm lacks, if they would change what a test sees."""
    if refused := set(unused_fields.of_container(spec.given)).intersection(_REFUSED_OPTIONS):
        raise Refused(f"klamm's containers do not support the option {min(refused)}")
    mode = spec.network_mode.partition(":")[0]
    if mode in ("container", "none"):
        raise Refused(f"klamm's containers do not support the network mode `{mode}`")
    wanted_ports(spec, image, options)


def image_volumes(name: str) -> list[str]:
    """Return where an image has an anonymous volume for its records. Compose passes it on to a recreated container."""
    return [DATA_DIR] if re.search(r"(cp-kafka|cp-server|confluent-local)(:|@|$)", name) else []


def with_image_volumes(spec: ContainerSpec, volume_name: str) -> ContainerSpec:
    targets = [PurePosixPath(each.target) for each in spec.mounts]
    for path in map(PurePosixPath, image_volumes(spec.image)):
        if not any(path.is_relative_to(each) or each.is_relative_to(path) for each in targets):
            spec = spec._replace(mounts=[*spec.mounts, Mount(volume_name, str(path), is_read_only=False)])
    return spec


def mount(container: Container, volume_of: Callable[[str], Volume]) -> None:
    """Add the container's mounts, and create its missing volumes."""
    for each in sorted(container.spec.mounts, key=lambda each: each.target):
        if not each.target.strip("/") or not each.source or "\0" in each.source + each.target:
            raise ApiError(400, f"invalid mount of {each.source!r} at {each.target!r}")
        source = Path(each.source)
        try:
            if each.is_volume:
                container.volumes[each.source] = volume_of(each.source)
                source = container.volumes[each.source].data
            if container.kind != SKIPPED:
                container.files.mount(
                    source, each.target, is_read_only=each.is_read_only, creates_source=each.creates_source
                )
        except OSError as error:
            raise Refused(f"cannot mount {each.source} at {each.target}: {error.strerror}") from None


def is_broker(image: Image) -> bool:
    return image is IMAGES["kafka"] or image is IMAGES["redpanda"]


def wanted_ports(spec: ContainerSpec, image: Image, options: Options) -> dict[int, list[int]]:
    """Return the ports to open on this machine, by the container's port. 0 stands for any free port."""
    wanted = {port: [0] for port in tool_ports(options).values() if is_broker(image)}
    if spec.network_mode == "host":
        return wanted
    bindings: dict[str, list[str]] = {}
    if spec.publishes_all:
        bindings = {str(port): ["0"] for port in (*image.ports, *spec.exposed)}
    for port, numbers in {**bindings, **spec.bindings}.items():
        own = port.removesuffix("/tcp")
        if not all(map(_is_port, (own, *numbers))):
            raise Refused(f"klamm can publish only single TCP ports, not {port} as {' and '.join(numbers)}")
        wanted[int(own)] = sorted(set(map(int, numbers)), reverse=True)
    return wanted


def _is_port(text: str) -> bool:
    return bool(re.fullmatch("[0-9]{1,5}", text)) and int(text) < 65536


def command_of(spec: ContainerSpec, image: Image) -> list[str]:
    """Return the container's entry point and command. As with Docker, an own entry point drops the image's command."""
    if not spec.entry_point:
        return [*image.entry_point, *(spec.command or image.command)]
    return [*filter(None, spec.entry_point), *spec.command] or list(image.command)
