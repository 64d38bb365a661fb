"""Starts a cluster with the defaults of `klamm embed`, and describes it to the program that asked for it."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from klamm import __version__
from klamm.control.errors import ClusterError
from klamm.launch.runner import NO_LIMIT_S
from klamm.launch.spec import ClusterSpec, UnknownOptionError

if TYPE_CHECKING:
    from collections.abc import Mapping

    from klamm.testing.cluster_thread import ClusterThread

START_ERRORS: Final = (ValueError, ClusterError, OSError)
"""The exceptions that invalid options and failed startups raise."""


def parse_options(text: str | bytes) -> ClusterSpec:
    """Parse cluster options, and add the defaults for tests: data in memory and free ports. Raises ValueError."""
    spec = ClusterSpec.from_json(text)
    if spec.restart:
        raise ValueError("restart has no effect here: the control `node` starts a node again")
    has_directory = spec.data_dir or not spec.settings.keys().isdisjoint({"log.dirs", "log.dir"})
    spec = spec._replace(brokers=spec.brokers or None, memory=spec.memory or not has_directory, port=spec.port or 0)
    spec = spec.for_tests()
    spec.check_as_arguments()
    return spec


def parse_stop_timeout(environ: Mapping[str, str]) -> float | None:
    """Return the seconds that the program allows for a clean stop, if it names them. Raises ValueError."""
    if not (text := environ.get("KLAMM_STOP_TIMEOUT_MS")):
        return None
    if not text.isdecimal():
        raise ValueError(f"KLAMM_STOP_TIMEOUT_MS must be a whole number of milliseconds, not {text!r}")
    return min(float(text) / 1000, NO_LIMIT_S - 1)


def describe_failure(error: Exception) -> dict[str, Any]:
    """Return the response for one of `START_ERRORS`. The keys beside `error` let a program word its own message."""
    if isinstance(error, UnknownOptionError):
        return {"error": str(error), "unknown_option": error.name, "options": ClusterSpec._fields}
    if isinstance(error, ClusterError) and error.reason:
        return {"error": str(error), "reason": error.reason}
    return {"error": str(error)}


def open_to_program(host: ClusterThread) -> dict[str, Any]:
    """Open a started cluster's private control port. Return its URL, the addresses, the client settings and
    klamm's version.
    """
    ready = host.ready()
    private = _client_settings(host, ready["bootstrap_servers"])
    return {**ready, "version": __version__, "control": host.open_private_port(fields=private), **private}


def _client_settings(host: ClusterThread, servers: str) -> dict[str, dict[str, str]]:
    if host.preset is None:
        return {name: {"bootstrap.servers": servers} for name in ("client_config", "client_properties")}
    from klamm.presets.snippets import java_settings, librdkafka

    return {
        "client_config": librdkafka(host.preset, servers),
        "client_properties": java_settings(host.preset, servers),
    }
