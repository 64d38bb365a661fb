"""Gives a container's broker the console and the control port, if the user has asked for them."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final
from urllib.parse import urlsplit

from klamm.launch.plan import plan_cluster
from klamm.launch.spec import ClusterSpec
from klamm.testcontainers.nodes import Node
from klamm.testcontainers.options import Options

# The numbers are high, because some libraries take a container's lowest port for its main one.
_CONSOLE_PORT: Final = 61080
_CONTROL_PORT: Final = 61081


def tool_ports(options: Options) -> dict[str, int]:
    """Return the container's port for each tool."""
    ports = {}
    if options.has_console:
        ports["console"] = _CONSOLE_PORT
    if options.has_control:
        ports["control"] = _CONTROL_PORT
    return ports


def with_tools(spec: ClusterSpec, environ: Mapping[str, str], options: Options) -> ClusterSpec:
    ports = tool_ports(options)
    if not ports or not plan_cluster(spec, environ).nodes[0].config().is_broker:
        return spec
    return spec._replace(console=ports.get("console", False), control=ports.get("control", False))


def tool_lines(node: Node, published: Mapping[int, Sequence[int]]) -> Iterator[str]:
    """Yield a line with the address of each tool that a started node has."""
    if node.spec.console:
        (status,) = node.cluster.nodes().values()
        yield f"console: {_on_localhost(status.serving.urls['console'], published[_CONSOLE_PORT][0])}"
    if node.cluster.control_url:
        yield f"control port: {_on_localhost(node.cluster.control_url, published[_CONTROL_PORT][0])}"


def _on_localhost(url: str, port: int) -> str:
    return urlsplit(url)._replace(netloc=f"localhost:{port}").geturl()
