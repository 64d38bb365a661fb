"""Parses the bodies of Docker's requests into types. A field of the wrong type raises an ApiError that names it."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Final, TypeVar

from klamm.server.config.sources.environment import settings_from
from klamm.server.config.values import ConfigError
from klamm.testcontainers.errors import ApiError
from klamm.testcontainers.json_api import json_object
from klamm.tuples import NamedTuple

T = TypeVar("T")

_TYPE_NAMES: Final = {str: "a string", bool: "true or false", int: "an integer", list: "a list", dict: "an object"}
_CHECK_S: Final = 30
"""Docker's default for the interval and the timeout of a health check."""
_CHECK_RETRIES: Final = 3


class Fields:
    """A JSON object. As in Docker, a field that is missing or null has its type's empty value."""

    def __init__(self, values: Mapping[str, object]) -> None:
        self.values = {name: value for name, value in values.items() if value is not None}
        self.names = list(values)

    @classmethod
    def parse(cls, body: bytes | str) -> Fields:
        return cls(json_object(body))

    def get(self, name: str, kind: type[T]) -> T:
        return _checked(name, self.values.get(name), kind)

    def child(self, name: str) -> Fields:
        return Fields(self.get(name, dict))

    def children(self, name: str) -> list[Fields]:
        return [Fields(_checked(f"each item of {name}", each, dict)) for each in self.get(name, list)]

    def words(self, name: str) -> list[str]:
        """Return a list of strings. A single string counts as one item."""
        value = self.values.get(name)
        if isinstance(value, str):
            return [value] if value else []
        return [str(each) for each in self.get(name, list)]

    def labels(self) -> dict[str, str]:
        return {name: str(value) for name, value in self.child("Labels").values.items()}

    def variables(self) -> dict[str, str]:
        return dict(each.split("=", 1) for each in self.words("Env") if "=" in each)


def _checked(name: str, value: object, kind: type[T]) -> T:
    if not value:
        return kind()
    if not isinstance(value, kind):
        raise ApiError(400, f"{name} must be {_TYPE_NAMES[kind]}")
    return value


class Mount(NamedTuple):
    source: str
    """An absolute path on this machine, or the name of a volume."""
    target: str
    is_read_only: bool
    creates_source: bool = True

    @property
    def is_volume(self) -> bool:
        return not self.source.startswith("/")


class HealthCheck(NamedTuple):
    command: list[str]
    interval_s: float
    timeout_s: float
    start_period_s: float
    retries: int


class ContainerSpec(NamedTuple):
    """The request that has created a container."""

    image: str
    entry_point: list[str]
    command: list[str]
    environ: Mapping[str, str]
    directory: str
    hostname: str
    labels: Mapping[str, str]
    has_tty: bool
    has_stdin: bool
    network_mode: str
    aliases: Mapping[str, list[str]]
    """The container's aliases, by the name or the id of each of its networks."""
    links: Mapping[str, str]
    """The names of other containers, by the aliases under which this one knows them."""
    bindings: Mapping[str, list[str]]
    """The ports on this machine for each of the container's, such as {"9092/tcp": ["0"]}."""
    exposed: Sequence[str]
    publishes_all: bool
    mounts: Sequence[Mount]
    health_check: HealthCheck | None
    restart_policy: str
    restarts_max: int
    removes_itself: bool
    given: Fields
    """The whole request, which `docker inspect` repeats."""

    @property
    def settings(self) -> dict[str, str]:
        """Kafka's settings in the variables. A start script or a file may add others."""
        with contextlib.suppress(ConfigError):  # a broker reports it when it starts
            return {each.name: each.value for each in settings_from(self.environ)}
        return {}

    @property
    def command_line(self) -> str:
        """The container's own entry point and command, as one text."""
        return " ".join([*self.entry_point, *self.command])

    @property
    def is_server(self) -> bool:
        """Whether the container seems to run its image's server.

        A setup service may have the broker's image and variables too, but it has its own command and no ports.
        """
        return bool(self.bindings) or not (self.command or self.entry_point)


def repository_of(image: str) -> str:
    """Return an image's name without its tag and digest."""
    return re.sub(r"(:[^/@]*)?(@.*)?$", "", image, count=1)


def container_spec(body: Fields) -> ContainerSpec:
    host = body.child("HostConfig")
    if not body.get("Image", str):
        raise ApiError(400, "the container has no image")
    endpoints = body.child("NetworkingConfig").child("EndpointsConfig")
    return ContainerSpec(
        image=body.get("Image", str),
        entry_point=body.words("Entrypoint"),
        command=body.words("Cmd"),
        environ=body.variables(),
        directory=body.get("WorkingDir", str) or "/",
        hostname=body.get("Hostname", str),
        labels=body.labels(),
        has_tty=body.get("Tty", bool),
        has_stdin=body.get("OpenStdin", bool),
        network_mode=host.get("NetworkMode", str) or "bridge",
        aliases=_aliases(endpoints, host.get("NetworkMode", str)),
        links=links_in([host, *map(endpoints.child, endpoints.names)]),
        bindings=_bindings(host.child("PortBindings")),
        exposed=body.child("ExposedPorts").names,
        publishes_all=host.get("PublishAllPorts", bool),
        mounts=list(_mounts(host)),
        health_check=_health_check(body.child("Healthcheck")),
        restart_policy=host.child("RestartPolicy").get("Name", str),
        restarts_max=host.child("RestartPolicy").get("MaximumRetryCount", int),
        removes_itself=host.get("AutoRemove", bool),
        given=body,
    )


def _aliases(endpoints: Fields, mode: str) -> dict[str, list[str]]:
    aliases = {name: endpoints.child(name).words("Aliases") for name in endpoints.names}
    if mode not in ("", "default"):
        aliases.setdefault(mode, [])
    return aliases or {"bridge": []}


def links_in(sources: list[Fields]) -> dict[str, str]:
    links = {}
    for source in sources:
        for link in source.words("Links"):
            name, _, alias = link.removeprefix("/").partition(":")
            links[alias.rpartition("/")[2] or name] = name
    return links


def _bindings(given: Fields) -> dict[str, list[str]]:
    bindings = {}
    for port in given.names:
        numbers = [str(each.values.get("HostPort") or 0) for each in given.children(port)]
        bindings[port] = numbers or ["0"]
    return bindings


def _mounts(host: Fields) -> Iterator[Mount]:
    """Yield the mounts that have a source. An anonymous volume is just a folder of the container."""
    for bind in host.words("Binds"):
        source, _, rest = bind.partition(":")
        target, _, flags = rest.partition(":")
        if target:
            yield Mount(source, target, "ro" in flags.split(","))
    for each in host.children("Mounts"):
        if each.get("Source", str):
            creates_source = each.child("BindOptions").get("CreateMountpoint", bool)
            yield Mount(each.get("Source", str), each.get("Target", str), each.get("ReadOnly", bool), creates_source)


def _health_check(given: Fields) -> HealthCheck | None:
    test = given.words("Test")
    if len(test) < 2:  # ["NONE"] turns the check off
        return None
    return HealthCheck(
        command=test[1:] if test[0] == "CMD" else ["sh", "-c", test[1]],
        interval_s=given.get("Interval", int) / 1e9 or _CHECK_S,
        timeout_s=given.get("Timeout", int) / 1e9 or _CHECK_S,
        start_period_s=given.get("StartPeriod", int) / 1e9,
        retries=given.get("Retries", int) or _CHECK_RETRIES,
    )


class ExecSpec(NamedTuple):
    command: list[str]
    environ: Mapping[str, str]
    directory: str
    has_tty: bool
    has_stdin: bool
    has_stdout: bool
    has_stderr: bool


def exec_spec(body: Fields) -> ExecSpec:
    if not body.get("Cmd", list):
        raise ApiError(400, "No exec command specified")
    return ExecSpec(
        command=body.words("Cmd"),
        environ=body.variables(),
        directory=body.get("WorkingDir", str),
        has_tty=body.get("Tty", bool),
        has_stdin=body.get("AttachStdin", bool),
        has_stdout=body.get("AttachStdout", bool),
        has_stderr=body.get("AttachStderr", bool),
    )
