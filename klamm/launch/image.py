"""Chooses the settings file, directories and defaults of a node as the images of Apache, Confluent and Bitnami do.

klamm's own image and `klamm testcontainers` both start their nodes with these functions. The paths in their arguments
and results are those inside the container, unless a function says otherwise.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable, Iterator, Mapping, MutableMapping
from typing import Final

from klamm.launch.listener_conflicts import lost_protection
from klamm.launch.settings_sources import read_properties
from klamm.log.dirs.meta_properties import FILE, InvalidMetaProperties, read
from klamm.log.disk.disk import RealDisk
from klamm.server.config.sources import environment, profiles
from klamm.server.config.sources.environment import container_path

BITNAMI_CONFIG: Final = "/opt/bitnami/kafka/config"
BITNAMI_MOUNTED: Final = "/bitnami/kafka/config"
INIT_SCRIPTS: Final = "/docker-entrypoint-initdb.d"
DATA_DIR: Final = "/var/lib/kafka/data"
_SETTINGS_FILES: Final = (
    "/mnt/shared/config/server.properties",
    f"{BITNAMI_MOUNTED}/server.properties",
    f"{BITNAMI_CONFIG}/server.properties",
    "/etc/kafka/server.properties",
)
_OVERRIDDEN_FILES: Final = ("/mnt/shared/config/", "/opt/kafka/config/", "/etc/kafka/server.", "/etc/kafka/kraft/")
"""The path prefixes of the settings files over which the start script of every real image prefers the variables."""
_OTHER_DATA_DIRS: Final = {
    "/bitnami": "/bitnami/kafka/data",
    "/bitnami/kafka": "/bitnami/kafka/data",
    "/tmp/kafka-logs": "/tmp/kafka-logs",
    "/tmp/kraft-combined-logs": "/tmp/kraft-combined-logs",
}
"""The volumes of the other images, and the directory in each that has the data."""
_CLUSTER_ID: Final = "5L6g3nShT-eMCtK--X86sw"
"""The default id. As in apache/kafka, all containers have the same, so the nodes of a cluster need no CLUSTER_ID."""


def bitnami_copies(environ: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    """Yield the source and the target of each mounted file that Bitnami's image copies to its settings directory."""
    mounted = environ.get("KAFKA_MOUNTED_CONF_DIR") or BITNAMI_MOUNTED
    real = container_path(environ, mounted)
    for folder, _, names in os.walk(real, followlinks=True):
        for name in names:
            path = os.path.join(folder, name)
            if os.path.isfile(path) and os.access(path, os.R_OK):
                relative = os.path.relpath(path, real)
                yield f"{mounted}/{relative}", f"{BITNAMI_CONFIG}/{relative}"


def mounted_settings_file(environ: Mapping[str, str]) -> str | None:
    """Return the path of the `server.properties` that the user has put into the container, or None."""
    return next((path for path in _SETTINGS_FILES if os.path.exists(container_path(environ, path))), None)


def read_settings(file: str | None, environ: Mapping[str, str]) -> dict[str, str]:
    """Return the unparsed settings of a file and of the variables, by name. Raises ConfigError or OSError."""
    entries = [] if file is None else read_properties(container_path(environ, file))
    variables = environment.settings_from(environ)
    return {entry.name: entry.value for entry in entries} | {each.name: each.value for each in variables}


def check_protection(
    file: str | None, given: Mapping[str, str], used: Mapping[str, str], overrides: Mapping[str, str], *, is_named: bool
) -> list[str]:
    """Raise ValueError if a conflict between the file and the variables would make a secured listener plain.

    `given` has all variables, and `used` those that the node gets. `is_named` says that the command names the file.
    If the real images let variables override that file, this is what the user has asked for, so return a warning.
    """
    if file is None:
        return []
    sources = {file: read_settings(container_path(given, file), {}), "the variables": read_settings(None, given)}
    conflict = lost_protection(sources, read_settings(file, used), overrides)
    if conflict is None:
        return []
    if is_named or not file.startswith(_OVERRIDDEN_FILES):
        raise ValueError(conflict)
    return [conflict]


def add_defaults(
    environ: MutableMapping[str, str],
    settings: Mapping[str, str],
    is_volume: Callable[[str], bool],
    data_dir: str = DATA_DIR,
) -> list[str]:
    """Set the variables for a listener and a log directory if `settings` has none. Return the log directories."""
    if not settings.keys() & {"listeners", "advertised.listeners", "process.roles"}:
        environ["KAFKA_LISTENERS"] = "PLAINTEXT://:9092"
    directories = settings.get("log.dirs") or settings.get("log.dir")
    if not directories:
        directories = next((path for volume, path in _OTHER_DATA_DIRS.items() if is_volume(volume)), data_dir)
        environ["KAFKA_LOG_DIRS"] = directories
    return [each.strip() for each in directories.split(",")]


def choose_cluster_id(environ: MutableMapping[str, str], directories: list[str]) -> str | None:
    """Set CLUSTER_ID. As in the other images, a formatted directory keeps its id. Return a warning if it differs."""
    given = environment.with_file_contents(environ)
    named, stored = environment.cluster_id_from(given) or given.get("KAFKA_CLUSTER_ID"), None
    for path in directories:
        with contextlib.suppress(OSError, InvalidMetaProperties):  # the node reports it when it starts
            stored = stored or read(RealDisk(), container_path(environ, f"{path}/{FILE}"))
    environ["CLUSTER_ID"] = stored.cluster_id if stored is not None else named or _CLUSTER_ID
    for variable in ("KAFKA_CLUSTER_ID", "KAFKA_CLUSTER_ID_FILE"):
        environ.pop(variable, None)
    if stored is None or named in (None, "", stored.cluster_id):
        return None
    return f"the cluster id {named} is not used: the data belongs to cluster {stored.cluster_id}"


def default_profile(settings: Mapping[str, str]) -> str:
    """Return Kafka's profile for a node of a larger cluster, whose internal topics need three replicas."""
    has_one_role = "," not in settings.get("process.roles", "broker,controller")
    return profiles.KAFKA if has_one_role or "," in settings.get("controller.quorum.voters", "") else profiles.TEST
