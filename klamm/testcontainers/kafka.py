"""The programs of the Kafka images: those that start the broker, and Kafka's tools."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from itertools import pairwise
from pathlib import Path
from typing import Final

from klamm.cli.kafka_tools import TOOLS
from klamm.cli.kafka_tools.server_start import started_lines
from klamm.kproto.uuids import uuid_text
from klamm.launch import image
from klamm.launch.plan import plan_cluster
from klamm.launch.runner import START_ERRORS, error_text
from klamm.launch.spec import ClusterSpec
from klamm.runtime.entropy import SystemEntropy
from klamm.server.config.broker_config import BrokerConfig, parse_overrides
from klamm.server.config.listeners import ADVERTISED, PLAINTEXT
from klamm.server.config.sources.environment import JAAS_FILE, setting_name, with_file_contents
from klamm.server.config.values import Paths
from klamm.testcontainers.container import KILLED, LOCAL_NAMES, Container
from klamm.testcontainers.errors import Refused
from klamm.testcontainers.files import Files
from klamm.testcontainers.nodes import Node
from klamm.testcontainers.shell.interpreter import Program, Shell, Streams
from klamm.testcontainers.shell.utilities import forever
from klamm.testcontainers.tools import run_tool

_FORMAT_OPTIONS: Final = ("-t", "--cluster-id", "-c", "--config", "-g", "--ignore-formatted", "-s", "--standalone")
"""The options of `kafka-storage format` that only ask for what a broker does anyway when it first starts."""
_OTHER_FORMAT_OPTIONS: Final = (
    "-S", "--add-scram", "-f", "--feature", "-r", "--release-version", "-I", "--initial-controllers", "-N",
    "--no-initial-controllers",
)  # fmt: skip
_STOCK_FILES: Final = tuple(
    f"{folder}/{name}.properties"
    for folder in ("/etc/kafka", "/opt/kafka/config", image.BITNAMI_CONFIG)
    for name in ("kafka", "server", "kraft/server")
)
"""The settings files that come with the images. Here they are empty, unless a test has written them."""
_GENERATED_FILE: Final = "/etc/kafka/kafka.properties"
"""The file into which Confluent's images write their variables."""
_REFUSED_VARIABLES: Final = re.compile("KLAMM_.*|(HOSTNAME|PORT|BROKER_ID|RACK)_COMMAND")
_SET_BY_MODULES: Final = re.compile(r"zookeeper\.|rest\.bootstrap\.servers|confluent\.support\.metrics\.enable")
"""Settings without effect that are not worth a warning, because the modules of Testcontainers always set them."""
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
_BEFORE_KAFKA_4: Final = re.compile(r"confluentinc/[\w-]+:[3-7]\.|/kafka(-native)?:[0-3]\b|wurstmeister/")
TIMESTAMPS_BEFORE_KAFKA_4: Final = {"log.message.timestamp.after.max.ms": str(2**63 - 1)}
"""Kafka 4 refuses a timestamp that is more than an hour ahead. Earlier releases and Redpanda accept it."""
_MORE_LINES: Final = "[Controller id={0}] Ready to serve as the new controller with epoch 1\nKafka startTimeMs: {1}\n"
"""More lines of Kafka's log that tests wait for."""
_BALANCING_LINE: Final = "Checking need to trigger auto leader balancing"
"""The line of Kafka's log that Rust's module waits for after it has changed the advertised listeners."""


def _plan(shell: Shell, file: str | None, overrides: Mapping[str, str]) -> Node:
    """Return a container's node, with this machine's paths in its settings. Raises one of `START_ERRORS`."""
    container, files = shell.container, shell.container.files
    for name in sorted(filter(_REFUSED_VARIABLES.fullmatch, shell.environ)):
        raise Refused(f"klamm's containers do not support the variable {name}")
    environ = with_file_contents(shell.environ | files.variables)
    image.link_mounted_files(environ, files.is_real_in_mount)
    is_generated = file in (None, _GENERATED_FILE)
    if file is None or (file in _STOCK_FILES and not files.real(file).exists()):
        file = _settings_file(files, environ)
    if "/confluent-local" in container.spec.image:
        # A default variable would override the file, and could replace a secured listener. The real image writes its
        # defaults into one file, so overrides of that file only add to them.
        given = {*image.read_settings(file, files.variables), *(() if is_generated else overrides)}
        if given.isdisjoint([*map(setting_name, _CONFLUENT_LOCAL), "broker.id", "security.inter.broker.protocol"]):
            environ = _CONFLUENT_LOCAL | environ
    settings = image.read_settings(file, environ) | dict(overrides)
    if settings.get("config.providers", "").strip():
        raise Refused("config.providers is not supported, because it would read the files of this machine")
    directories = image.add_defaults(environ, settings, files.is_mount)
    if container.formatted_id:
        environ["CLUSTER_ID"] = container.formatted_id
    if warning := image.choose_cluster_id(environ, directories):
        container.log(warning)
    paths: dict[str, str] = {"log.dirs": Paths.of(*(str(files.writable(shell.path(each))) for each in directories))}
    if directory := settings.get("metadata.log.dir", "").strip():
        paths["metadata.log.dir"] = str(files.writable(shell.path(directory)))
    for name, value in settings.items():
        if (real := files.with_real_paths(f"{name}={value}").partition("=")[2]) != value:
            paths[name] = real
    if JAAS_FILE in paths and os.path.isfile(paths[JAAS_FILE]):
        files.with_real_paths(Path(paths[JAAS_FILE]).read_text("latin-1"))  # refuses a keytab
    environ["KAFKA_OPTS"] = files.with_real_paths(environ.get("KAFKA_OPTS", ""))
    if "process.roles" not in settings:
        _claim_zookeeper(container, settings.get("zookeeper.connect", ""))
    config_file = None if file is None else str(files.real(file))
    profile = image.default_profile(settings)
    older = TIMESTAMPS_BEFORE_KAFKA_4 if _BEFORE_KAFKA_4.search(container.spec.image) else {}
    added = {name: value for name, value in older.items() if name not in settings} | dict(overrides) | paths
    return container.broker(ClusterSpec(profile=profile, config_file=config_file, settings=added), environ)


def _settings_file(files: Files, environ: Mapping[str, str]) -> str | None:
    """Return the one settings file that the test has put into the container, or None."""
    written = [path for path in _STOCK_FILES if files.real(path).is_file() and files.real(path).stat().st_size]
    paths = filter(None, [image.mounted_settings_file(environ), *written])
    found = list({files.real(path).resolve(): path for path in paths}.values())
    if len(found) > 1:
        raise Refused(f"the broker can read only one settings file, not {' and '.join(found)}")
    return found[0] if found else None


def _claim_zookeeper(container: Container, address: str) -> None:
    """Refuse a second broker of the same ZooKeeper, because the two would silently be separate clusters."""
    if not address or address.partition(":")[0] in LOCAL_NAMES:
        return
    for peer, _ in container.host.peers(container):
        if peer is not container and peer.zookeeper == address:
            raise Refused(
                f"several brokers cannot form a cluster through ZooKeeper ({address}). "
                "Set KAFKA_PROCESS_ROLES and KAFKA_CONTROLLER_QUORUM_VOTERS instead"
            )
    container.zookeeper = address
    container.lacked_zookeeper = container.find(address.partition(":")[0]) is None


def config_of(node: Node) -> BrokerConfig:
    (status,) = node.cluster.nodes().values()
    return status.plan.config()


async def _serve(shell: Shell, file: str | None, overrides: Mapping[str, str], streams: Streams) -> int:
    container = shell.container
    if container.nodes:
        raise Refused("a container can start only one broker")
    try:
        node = _plan(shell, file, overrides)
    except START_ERRORS as error:
        raise Refused(f"the broker did not start: {error_text(error)}") from None
    await container.start_node(node)
    config = config_of(node)
    for warning in config.warnings:
        if not _SET_BY_MODULES.search(warning):
            container.host.tell(container, warning)
    _check_only_voter(container, config)
    if "-javaagent" in shell.environ.get("KAFKA_OPTS", ""):
        container.warn("-javaagent in KAFKA_OPTS has no effect")
    await _run_init_scripts(shell, streams)
    more_lines = _MORE_LINES.format(config.node_id, int(container.started_s * 1000))
    streams.out((more_lines + started_lines(config.node_id)).encode())
    container.set_ready()
    return await forever()


def _check_only_voter(container: Container, config: BrokerConfig) -> None:
    """Warn if the node is the only voter, but the voter's address does not lead to it."""
    if config.quorum_voters.keys() == {config.node_id}:
        host, port = config.quorum_voters[config.node_id]
        if container.find(host) is not container or port not in container.ports.used:
            container.warn(f"the only voter is not at {host}:{port}. klamm does not connect to it, but Kafka would")


async def _run_init_scripts(shell: Shell, streams: Streams) -> None:
    """Run the scripts of Bitnami's image after the container's first startup."""
    folder = shell.container.files.real(image.INIT_SCRIPTS)
    if folder.is_dir() and not shell.container.is_initialized:
        shell.container.open_ports |= shell.container.ports.used
        for script in sorted(folder.glob("*.sh")):
            if status := await shell.run([f"{image.INIT_SCRIPTS}/{script.name}"], streams):
                raise Refused(f"{image.INIT_SCRIPTS}/{script.name} has failed with status {status}")
        shell.container.is_initialized = True


async def launch(shell: Shell, words: list[str], streams: Streams) -> int:
    """Start the broker with the container's variables."""
    if words[1:]:
        raise Refused(f"klamm's containers cannot run `{words[0]}` with arguments")
    return await _serve(shell, None, {}, streams)


async def _server_start(shell: Shell, words: list[str], streams: Streams) -> int:
    if len(words) % 2 or words[1].startswith("-") or set(words[2::2]) - {"--override"}:
        raise Refused("klamm's containers can run `kafka-server-start` only with a file and --override")
    try:
        overrides = parse_overrides(words[3::2])
    except ValueError as error:
        raise Refused(f"kafka-server-start: {error}") from None
    return await _serve(shell, shell.path(words[1]), overrides, streams)


async def _storage(shell: Shell, words: list[str], streams: Streams) -> int:
    """Run `kafka-storage`. The commands in the modules' scripts are handled here, which saves starting a process."""
    container = shell.container
    if words[1:] == ["random-uuid"]:
        streams.out(f"{uuid_text(SystemEntropy().uuid())}\n".encode())
        return 0
    words = [part for word in words for part in (word.split("=", 1) if word.startswith("--") else [word])]
    values = dict(pairwise(words))
    cluster_id = values.get("-t") or values.get("--cluster-id")
    given = {word for word in words if word.startswith("-") and word != cluster_id}
    for option in sorted(given - {*_FORMAT_OPTIONS, *_OTHER_FORMAT_OPTIONS}):
        raise Refused(f"klamm's containers cannot run `kafka-storage` with {option[:30]}")
    if words[1:2] == ["format"] and cluster_id:
        container.formatted_id = container.formatted_id or cluster_id
        if given.issubset(_FORMAT_OPTIONS):
            return 0
    file = shell.path(values.get("-c") or values.get("--config") or _GENERATED_FILE)
    try:
        node = _plan(shell, file, {})
    except START_ERRORS as error:
        raise Refused(f"kafka-storage: {error_text(error)}") from None
    if not container.files.real(file).exists():
        container.files.writable(file).touch()
    paths = {f"KAFKA_{name.upper().replace('.', '_')}": str(value) for name, value in node.spec.settings.items()}
    if status := await run_tool(shell, words, streams, {**container.files.variables, **paths}):
        raise Refused(f"kafka-storage has failed with status {status}: see the container's log")
    return 0


async def _tool(shell: Shell, words: list[str], streams: Streams) -> int:
    container, values = shell.container, dict(pairwise(words))
    changed = re.fullmatch(r"advertised\.listeners=\[([^][=]+)\]", values.get("--add-config", ""))
    if words[0] == "kafka-configs" and changed and "--alter" in words and values.get("--entity-type") == "brokers":
        for node in container.nodes:
            await node.await_ready()
            if values.get("--entity-name") == str(config_of(node).node_id):
                return await _advertise(container, node, changed[1])
    if "--zookeeper" in words[:-1]:
        at = words.index("--zookeeper")
        words = [*words[:at], "--bootstrap-server", await _plain_address(container), *words[at + 2 :]]
    return await run_tool(shell, words, streams)


async def _advertise(container: Container, node: Node, listeners: str) -> int:
    """Restart the broker with other advertised listeners. Older modules change them while ZooKeeper's broker runs."""
    spec = node.spec._replace(settings={**node.spec.settings, ADVERTISED: listeners})
    try:
        plan_cluster(spec, node.environ).nodes[0].config()
    except START_ERRORS as error:
        raise Refused(f"kafka-configs: {error_text(error)}") from None
    await container.stop_node(node, is_clean=True)
    try:
        await container.start_node(Node(spec, node.environ))
    except Refused:
        container.exit(KILLED)
        raise
    container.log(_BALANCING_LINE)
    return 0


async def _plain_address(container: Container) -> str:
    """Return a listener that needs no login, for a tool that expects to change the cluster through ZooKeeper."""
    for node in container.nodes:
        await node.await_ready()
        for listener in config_of(node).listeners.broker:
            if listener.security_protocol == PLAINTEXT:
                return f"localhost:{listener.port}"
    raise Refused("a tool's option --zookeeper needs a PLAINTEXT listener in the same container")


TOOL_PROGRAMS: Final[Mapping[str, Program]] = {
    **{name: _tool for name in TOOLS if not name.endswith("-server-start")},
    "kafka-storage": _storage,
    "kafka-server-start": _server_start,
}
