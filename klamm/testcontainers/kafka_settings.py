"""Plans the node of a Kafka container from its variables and its settings file, with the real images' precedence."""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Mapping
from enum import Enum, auto
from typing import Final

from klamm.launch import image
from klamm.launch.spec import ClusterSpec
from klamm.log.dirs import meta_properties
from klamm.server.config.listeners import ADVERTISED, CONTROLLER_NAMES, LISTENERS, PLAINTEXT
from klamm.server.config.sources import environment, profiles
from klamm.server.config.sources.environment import JAAS_FILE, Variable
from klamm.server.config.values import Paths, split_list
from klamm.system.text_files import AS_LATIN_1, read_limited, read_text
from klamm.testcontainers.container import Container
from klamm.testcontainers.errors import Refused
from klamm.testcontainers.files import Files
from klamm.testcontainers.image_releases import release_defaults
from klamm.testcontainers.nodes import INITIAL_CONTROLLERS
from klamm.testcontainers.shell.interpreter import Shell, Streams
from klamm.testcontainers.zookeeper_data import BrokerData
from klamm.tuples import NamedTuple

_STOCK_FILES: Final = tuple(
    f"{folder}/{name}.properties"
    for folder in ("/etc/kafka", "/opt/kafka/config", image.BITNAMI_CONFIG)
    for name in ("kafka", "server", "kraft/server")
)
"""The settings files that come with the images. Here they are empty, unless a test has written them."""
GENERATED_FILE: Final = "/etc/kafka/kafka.properties"
"""The file into which Confluent's images write their variables."""
_REFUSED_VARIABLES: Final = re.compile("KLAMM_.*|(HOSTNAME|PORT|BROKER_ID|RACK)_COMMAND")
_CONFLUENT_LOCAL: Final = {
    "KAFKA_NODE_ID": "1",
    "KAFKA_PROCESS_ROLES": "broker,controller",
    "KAFKA_LISTENERS": "PLAINTEXT://localhost:29092,CONTROLLER://localhost:29093,PLAINTEXT_HOST://0.0.0.0:9092",
    "KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://localhost:29092,PLAINTEXT_HOST://localhost:9092",
    "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT",
    "KAFKA_INTER_BROKER_LISTENER_NAME": "PLAINTEXT",
    "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
    "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@localhost:29093",
}
"""The default variables of the image confluent-local."""
_OWN_IMAGE: Final = re.compile(r"(^|/)klamm($|[:@])")
_NOT_SETTINGS: Final = ("KAFKA_OPTS", "KAFKA_CLUSTER_ID")
"""Variables that reach Kafka without passing through a settings file."""


class Plan(NamedTuple):
    """A container's node. `spec` has this machine's paths, and `settings` has the container's."""

    spec: ClusterSpec
    environ: dict[str, str]
    settings: Mapping[str, str]
    warnings: list[str]


class _Precedence(Enum):
    VARIABLES_FIRST = auto()
    FILE_FIRST = auto()
    ONLY_FILE = auto()


def plan_node(shell: Shell, named_file: str | None, overrides: Mapping[str, str]) -> Plan:
    """Plan the node. `named_file` is None for an image's start script. Raises Refused or one of `START_ERRORS`."""
    container = shell.container
    files = container.files
    image_name = container.spec.image
    given = _variables(shell)
    _copy_bitnami_files(files, given)
    file = _settings_file(files, named_file)
    in_file = image.read_settings(file, files.variables)

    is_named = file == named_file
    precedence = _precedence(files, image_name, file, {**in_file, **overrides}, is_named=is_named)
    if _was_formatted_by_variables(container, given, in_file):
        precedence = _Precedence.VARIABLES_FIRST
    unused = _unused_variables(files, given, in_file, precedence)
    environ = _without(given, unused)
    warnings = image.check_protection(file, given, environ, overrides, is_named=is_named)
    if differing := [each.variable for each in unused if in_file.get(each.name) != each.value]:
        warnings.append(f"{file} takes precedence, so these variables have no effect: {', '.join(differing)}")
    if precedence is not _Precedence.VARIABLES_FIRST:
        used = environment.settings_from(environ)
        if winning := [each.variable for each in used if in_file.get(each.name, each.value) != each.value]:
            warnings.append(f"unlike in the real image, these variables override {file}: {', '.join(winning)}")
    if "/confluent-local" in image_name and _keeps_local_defaults(named_file, in_file, overrides):
        environ = _CONFLUENT_LOCAL | environ

    settings = image.read_settings(file, environ) | dict(overrides)
    if settings.get("config.providers", "").strip():
        raise Refused("config.providers is not supported, because it would read the files of this machine")
    directories = image.add_defaults(environ, settings, files.is_mount, _data_directory(files, image_name))
    directories = [shell.path(each) for each in directories]
    if container.formatted_id:
        environ["CLUSTER_ID"] = container.formatted_id
    if warning := image.choose_cluster_id(environ, directories):
        container.log(warning)
    environ["KAFKA_OPTS"] = files.with_real_paths(environ.get("KAFKA_OPTS", ""))
    added = release_defaults(image_name, settings) | dict(overrides)
    added |= _advertised_host_name(container, settings)
    added |= _real_paths(shell, settings, directories)
    spec = ClusterSpec(
        profile=image.default_profile(settings),
        config_file=None if file is None else str(files.real(file)),
        settings=added,
    )
    return Plan(spec, environ, settings, warnings)


async def configure(shell: Shell, words: list[str], streams: Streams) -> int:
    """Run the step of Confluent's images that turns the variables into settings."""
    files = shell.container.files
    if files.configured is None:  # after a restart, the file still has the lines that the script adds next
        files.configured = _generated(files)
    return 0


def _generated(files: Files) -> bytes:
    file = files.real(GENERATED_FILE)
    return read_limited(file) if file.is_file() else b""


def _variables(shell: Shell) -> dict[str, str]:
    for name in sorted(shell.environ):
        if _REFUSED_VARIABLES.fullmatch(name):
            raise Refused(f"klamm's containers do not support the variable {name}")
    environ = environment.with_file_contents(shell.environ | shell.container.files.variables)
    environ[INITIAL_CONTROLLERS] = environ.pop("KAFKA_INITIAL_CONTROLLERS", "")
    return environ


def _copy_bitnami_files(files: Files, environ: Mapping[str, str]) -> None:
    """Copy the mounted settings at each startup, but neither into a mount nor over a file that a test has written."""
    for source, target in image.bitnami_copies(environ):
        is_free = target in files.copies or not files.real(target).exists()
        if is_free and not files.is_in_mount(target):
            shutil.copyfile(files.real(source), files.writable(target))
            files.copies[target] = source


def _settings_file(files: Files, named_file: str | None) -> str | None:
    """Return the file that the command names, or else the one that the test has put into the container, or None."""
    if named_file is not None:
        is_from_image = named_file in _STOCK_FILES and not files.real(named_file).exists()
        if not is_from_image:
            return named_file
    paths = [path for path in _STOCK_FILES if files.real(path).is_file() and files.real(path).stat().st_size]
    if mounted := image.mounted_settings_file(files.variables):
        paths.insert(0, mounted)
    by_origin = {files.real(files.copies.get(path, path)).resolve(): path for path in paths}
    if len(by_origin) > 1:
        raise Refused(f"the broker can read only one settings file, not {' and '.join(by_origin.values())}")
    return next(iter(by_origin.values()), None)


def _precedence(
    files: Files, image_name: str, file: str | None, settings: Mapping[str, str], *, is_named: bool
) -> _Precedence:
    """Decide between a file and the variables. `settings` are those of the file and the command line."""
    if file is None or _OWN_IMAGE.search(image_name):
        return _Precedence.VARIABLES_FIRST
    if file == GENERATED_FILE:  # `configure` writes the variables into the real file, and only later lines win
        has_later_lines = files.configured != _generated(files)
        return _Precedence.FILE_FIRST if has_later_lines else _Precedence.VARIABLES_FIRST
    is_bitnamis = file in files.copies or file == f"{image.BITNAMI_MOUNTED}/server.properties"
    if not is_named and not is_bitnamis:  # the other start scripts write the variables last
        return _Precedence.VARIABLES_FIRST
    # Kafka now reads only the file. But a script may have added to the image's own file, whose other lines klamm lacks,
    # and Kafka would not start with a file that has no mode. The variables complete such files.
    extends_stock_file = file in _STOCK_FILES and not is_bitnamis and not files.is_in_mount(file)
    has_mode = "process.roles" in settings or "zookeeper.connect" in settings
    if extends_stock_file or not has_mode:
        return _Precedence.FILE_FIRST
    return _Precedence.ONLY_FILE


def _unused_variables(
    files: Files, environ: Mapping[str, str], in_file: Mapping[str, str], precedence: _Precedence
) -> list[Variable]:
    if precedence is _Precedence.VARIABLES_FIRST:
        return []
    unused = []
    for each in environment.settings_from(environ):
        has_lost = precedence is _Precedence.ONLY_FILE or each.name in in_file
        if has_lost and each.variable not in _NOT_SETTINGS and not _protects_data(files, each):
            unused.append(each)
    return unused


def _was_formatted_by_variables(container: Container, given: Mapping[str, str], in_file: Mapping[str, str]) -> bool:
    """Return whether the data has the variables' node id and not the file's, so that it needs their settings."""
    files = container.files
    in_variables = image.read_settings(None, given)
    node_id = node_id_in(in_variables)
    if not node_id or node_id == (node_id_in(in_file) or "1"):
        return False
    default = _data_directory(files, container.spec.image)
    directories = image.add_defaults({}, {**in_file, **in_variables}, files.is_mount, default)
    meta = f"{directories[0]}/{meta_properties.FILE}"
    return files.real(meta).exists() and node_id_in(image.read_settings(meta, files.variables)) == node_id


def node_id_in(settings: Mapping[str, str]) -> str:
    return settings.get("node.id", settings.get("broker.id", "")).strip()


def _protects_data(files: Files, variable: Variable) -> bool:
    """Return whether records that a volume holds under a variable's setting could be lost without that variable."""
    if variable.name.startswith(("log.retention.", "log.cleanup.", "log.cleaner.", "offsets.retention.")):
        return True
    if variable.name not in ("log.dirs", "log.dir", "metadata.log.dir"):
        return False
    return any(files.real(f"{path}/{meta_properties.FILE}").exists() for path in split_list(variable.value))


def _without(environ: Mapping[str, str], unused: list[Variable]) -> dict[str, str]:
    names = {each.variable for each in unused}
    kept = {name: value for name, value in environ.items() if name not in names}
    if environment.is_for_bitnami(environ) and not environment.is_for_bitnami(kept):
        kept["KAFKA_MOUNTED_CONF_DIR"] = image.BITNAMI_MOUNTED  # the node must still find Bitnami's JAAS file
    return kept


def without_setting(environ: Mapping[str, str], name: str) -> dict[str, str]:
    return _without(environ, [each for each in environment.settings_from(environ) if each.name == name])


def _keeps_local_defaults(named_file: str | None, in_file: Mapping[str, str], overrides: Mapping[str, str]) -> bool:
    """Return whether the defaults of confluent-local apply. They would not fit a file that has its own listeners."""
    given = set(in_file)
    if named_file not in (None, GENERATED_FILE):  # the generated file has the defaults, and overrides only add to it
        given.update(overrides)
    related = [*map(environment.setting_name, _CONFLUENT_LOCAL), "broker.id", "security.inter.broker.protocol"]
    return given.isdisjoint(related)


def _data_directory(files: Files, image_name: str) -> str:
    """Return the log directory for a container that has none of the volumes that klamm's own image knows."""
    if files.is_in_mount(image.DATA_DIR):
        return image.DATA_DIR
    if files.is_mount("/bitnami/kafka/data"):
        return "/bitnami/kafka/data"
    if "wurstmeister/" in image_name:  # in other images, a folder at /kafka is not meant for data
        return "/kafka/kafka-logs"
    return image.DATA_DIR


def likely_data(container: Container) -> BrokerData:
    """Return the folders of a container that need not have started, as far as its variables show."""
    files, settings = container.files, container.spec.settings
    log_dirs = image.add_defaults({}, settings, files.is_mount, _data_directory(files, container.spec.image))
    metadata_dir = settings.get("metadata.log.dir", "").strip() or log_dirs[0]
    return BrokerData(files.real(metadata_dir), [files.real(each) for each in log_dirs])


def _advertised_host_name(container: Container, settings: Mapping[str, str]) -> dict[str, str]:
    """Advertise the container's host name for listeners such as `CONTROLLER://:9093`, which other containers use.

    The node itself would advertise this machine. That is kept for a published listener that only clients use.
    """
    if "host" in container.networks:
        return {}
    controllers = split_list(settings.get(CONTROLLER_NAMES, "").upper())
    is_dynamic = "controller.quorum.bootstrap.servers" in settings and "controller.quorum.voters" not in settings
    between_nodes = set(controllers)
    has_other_controllers = "," in settings.get("controller.quorum.bootstrap.servers", "")
    # Further brokers may join one with ZooKeeper at any time. Only the option lets clients use its host name too.
    may_get_peers = container.host.options.advertises_localhost and "zookeeper.connect" in settings
    may_get_peers = may_get_peers and "advertised.host.name" not in settings
    if has_other_controllers or may_get_peers or image.default_profile(settings) == profiles.KAFKA:
        default = settings.get("security.inter.broker.protocol", PLAINTEXT)
        between_nodes.add(settings.get("inter.broker.listener.name", default).strip().upper())

    bound = split_list(settings.get(LISTENERS, "PLAINTEXT://:9092" if may_get_peers else ""))
    entries = list(split_list(settings.get(ADVERTISED, "")))
    if not entries:
        entries = [each for each in bound if _listener_name(each) not in controllers]
    if is_dynamic:  # static voters have their addresses in the settings
        missing = set(controllers).difference(map(_listener_name, entries))
        entries += [each.replace("://0.0.0.0:", "://:") for each in bound if _listener_name(each) in missing]
    if any("://0.0.0.0:" in each for each in entries):  # Kafka cannot advertise that, so leave it to klamm's own rules
        return {}

    named = list(entries)
    for index, entry in enumerate(entries):
        match = re.fullmatch(r"(.+)://:([1-9][0-9]*)", entry)
        if match is None:
            continue
        port = int(match[2])
        is_published = any(port in (inner, *outer) for inner, outer in container.ports.published.items())
        if _listener_name(entry) in between_nodes or not is_published:
            named[index] = f"{match[1]}://{container.hostname}:{port}"
        else:
            container.ports.advertises_machine = True
    return {} if named == entries else {ADVERTISED: ",".join(named)}


def _listener_name(entry: str) -> str:
    return entry.partition("://")[0].upper()


def _real_paths(shell: Shell, settings: Mapping[str, str], directories: list[str]) -> dict[str, str]:
    """Return the settings that have paths, with those of this machine."""
    files = shell.container.files
    paths: dict[str, str] = {"log.dirs": Paths.of(*(str(files.writable_tree(each)) for each in directories))}
    if directory := settings.get("metadata.log.dir", "").strip():
        paths["metadata.log.dir"] = str(files.writable_tree(shell.path(directory)))
    for name, value in settings.items():
        real = files.with_real_paths(f"{name}={value}").partition("=")[2]
        if real != value:
            paths[name] = real
    if JAAS_FILE in paths and os.path.isfile(paths[JAAS_FILE]):
        files.with_real_paths(read_text(paths[JAAS_FILE], errors=AS_LATIN_1))  # refuses a keytab
    return paths
