"""Finds the fields and query parameters of Docker's requests that klamm does not apply.

For a creation, the tables list what klamm does apply, so a field that Docker adds later is named too. For `exec` and
queries, they list what it does not, because the libraries for Node and Java add fields that Docker ignores as well.
A default value never counts.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final

from klamm.http.message import Request
from klamm.testcontainers.docker_requests import Fields
from klamm.testcontainers.json_api import is_set

_CONTAINER: Final = (
    "Image", "Env", "Cmd", "Entrypoint", "Hostname", "Labels", "ExposedPorts", "Healthcheck", "Tty", "WorkingDir",
    "HostConfig", "NetworkingConfig", "AttachStdin", "AttachStdout", "AttachStderr", "OpenStdin", "StdinOnce",
    "Volumes", "name",
)  # fmt: skip
_HOST: Final = (
    "NetworkMode", "PortBindings", "PublishAllPorts", "Binds", "Mounts", "AutoRemove", "Links", "RestartPolicy",
    "ConsoleSize",
)  # fmt: skip
_HEALTH_CHECK: Final = ("Test", "Interval", "Timeout", "StartPeriod", "Retries")
_MOUNT: Final = ("Type", "Source", "Target", "ReadOnly", "BindOptions", "VolumeOptions")
_BIND_FLAGS: Final = ("", "ro", "rw", "nocopy")
_RESTART_POLICIES: Final = ("", "no", "always", "unless-stopped", "on-failure")
_LOCAL_ADDRESSES: Final = ("", "0.0.0.0", "::", "127.0.0.1", "::1")
"""The addresses for a published port that include the loopback addresses, on which klamm opens it."""
_DEFAULTS: Final[Mapping[str, Collection[object]]] = {
    "MemorySwappiness": [-1], "PidsLimit": [-1], "Driver": ["bridge", "local", "default"], "Scope": ["local"],
    "Consistency": ["default"], "Propagation": ["rprivate"], "Isolation": ["default"],
}  # fmt: skip
"""The values that clients send as a field's default, besides empty ones."""
MINOR: Final = frozenset({
    "User", "Privileged", "platform", "StopTimeout", "SecurityOpt", "UsernsMode", "Init", "StartInterval",
    "Consistency", "Propagation", "z", "Z", "cached", "delegated", "consistent",
})  # fmt: skip
"""The options that no test can tell from applied ones, because klamm's containers have no users or processes.

Testcontainers' own modules set several of them, so only the response names them, and not the log or the terminal.
"""
_UNUSED_IN_EXEC: Final = ("DetachKeys", "Privileged", "User")
_UNUSED_PARAMETERS: Final[Mapping[str, Collection[str]]] = {
    "json": ("before", "since", "size"),
    "logs": ("details",),
    "attach": ("detachKeys",),
    "start": ("checkpoint", "checkpoint-dir", "detachKeys"),
    "archive": ("copyUIDGID",),
}
"""Docker's query parameters that klamm does not apply, by the last part of the request's path."""


def of_container(body: Fields) -> list[str]:
    host = body.child("HostConfig")
    # Older clients send the host's options at the top level too.
    names = _others(body, (*_CONTAINER, *_HOST)) | _others(host, _HOST)
    names |= _others(body.child("Healthcheck"), _HEALTH_CHECK)
    endpoints = body.child("NetworkingConfig").child("EndpointsConfig")
    for network in endpoints.names:
        names.update(of_endpoint(endpoints.child(network)))
    if host.child("RestartPolicy").get("Name", str) not in _RESTART_POLICIES:
        names.add("RestartPolicy")
    bindings = host.child("PortBindings")
    for port in bindings.names:
        if any(each.values.get("HostIp", "") not in _LOCAL_ADDRESSES for each in bindings.children(port)):
            names.add("HostIp")
    return sorted(names | _of_mounts(host))


def _of_mounts(host: Fields) -> set[str]:
    names = set()
    for bind in host.words("Binds"):
        flags = "".join(bind.split(":")[2:])
        names |= set(flags.split(",")).difference(_BIND_FLAGS)
    for mount in host.children("Mounts"):
        names |= _others(mount, _MOUNT)
        names |= _others(mount.child("BindOptions"), ("CreateMountpoint",))
        names |= _others(mount.child("VolumeOptions"), ("NoCopy",))
        if mount.values.get("Type", "bind") not in ("", "bind", "volume"):
            names.add(f"Type={mount.values['Type']}")
    return names


def of_endpoint(endpoint: Fields) -> list[str]:
    """Return the unused options of a container's connection to a network."""
    names = _others(endpoint, ("Aliases", "Links", "NetworkID", "IPAMConfig"))
    return sorted(names | _others(endpoint.child("IPAMConfig"), ()))


def of_network(body: Fields) -> list[str]:
    names = _others(body, ("Name", "Labels", "CheckDuplicate", "Attachable", "EnableIPv4", "IPAM"))
    if _others(body.child("IPAM"), ()):
        names.add("IPAM")
    if body.values.get("EnableIPv4") is False:
        names.add("EnableIPv4")
    return sorted(names)


def of_volume(body: Fields) -> list[str]:
    return sorted(_others(body, ("Name", "Labels")))


def of_exec(body: Fields) -> list[str]:
    return [name for name in _UNUSED_IN_EXEC if _is_given(body.values.get(name))]


def of_query(request: Request) -> list[str]:
    unused = _UNUSED_PARAMETERS.get(request.path.rpartition("/")[2], ())
    return [name for name in unused if is_set(request, name)]


def _others(fields: Fields, applied: Collection[str]) -> set[str]:
    """Return the names of the fields that differ from their default, except for those that klamm has `applied`."""
    names = set()
    for name, value in fields.values.items():
        if name not in applied and _is_given(value) and value not in _DEFAULTS.get(name, ()):
            names.add(name)
    return names


def _is_given(value: object) -> bool:
    """Return whether a value is not empty. Some clients send every field, such as `{"LogConfig": {"Type": ""}}`."""
    if isinstance(value, dict):  # the keys of Tmpfs are paths, and its values may be empty
        return any(name.startswith("/") or _is_given(each) for name, each in value.items())
    if isinstance(value, list):
        return any(map(_is_given, value))
    return bool(value)
