"""The programs of the Kafka images: those that start the broker, and Kafka's tools."""

from __future__ import annotations

import re
from collections.abc import Mapping
from itertools import pairwise
from typing import Final

from klamm.cli.kafka_tools import TOOLS
from klamm.cli.kafka_tools.server_start import started_lines
from klamm.kproto.uuids import uuid_text
from klamm.launch import image
from klamm.launch.runner import START_ERRORS, error_text
from klamm.launch.spec import ClusterSpec
from klamm.runtime.entropy import SystemEntropy
from klamm.server.config.broker_config import BrokerConfig, parse_overrides
from klamm.server.config.listeners import ADVERTISED, PLAINTEXT
from klamm.server.config.sources.environment import JAAS_FILE, with_file_contents
from klamm.server.config.values import Paths
from klamm.testcontainers.container import KILLED, LOCAL_NAMES, Container
from klamm.testcontainers.errors import Refused
from klamm.testcontainers.nodes import Node
from klamm.testcontainers.shell.interpreter import Program, Shell, Streams
from klamm.testcontainers.shell.utilities import forever
from klamm.testcontainers.tools import run_tool

_FORMATTED_ID: Final = "/etc/kafka/formatted-cluster-id"
"""A file in which `kafka-storage format` leaves the cluster id for the broker, which formats its own directories."""
_PLAIN_FORMAT: Final = re.compile(r"-[tcgs]|--(cluster-id|config|ignore-formatted|standalone)|[^-].*")
_STOCK_FILES: Final = re.compile(r"/(opt/(bitnami/)?kafka/config|etc/kafka)/(kraft/)?(server|kafka)\.properties")
_SET_BY_MODULES: Final = re.compile(r"zookeeper\.|rest\.bootstrap\.servers|confluent\.support\.metrics\.enable")
"""Settings without effect that are not worth a warning, because the modules of Testcontainers always set them."""
_BALANCING_LINE: Final = "Checking need to trigger auto leader balancing"
"""The line of Kafka's log that Rust's module waits for after it has changed the advertised listeners."""


def _plan(shell: Shell, file: str | None, overrides: Mapping[str, str]) -> Node:
    """Return a container's node, with this machine's paths in its settings. Raises one of `START_ERRORS`."""
    container, files = shell.container, shell.container.files
    for name in sorted(name for name in shell.environ if name.startswith("KLAMM_")):
        raise Refused(f"{name} works only in klamm's image")
    environ = with_file_contents(shell.environ | files.variables)
    image.link_mounted_files(environ)
    if file is None or (_STOCK_FILES.fullmatch(file) and not files.real(file).exists()):
        file = image.mounted_settings_file(environ)
    settings = image.read_settings(file, environ) | dict(overrides)
    if settings.get("config.providers", "").strip():
        raise Refused("config.providers is not supported, because it would read the files of this machine")
    directories = image.add_defaults(environ, settings, files.is_mount)
    if files.real(_FORMATTED_ID).exists():
        environ["CLUSTER_ID"] = files.real(_FORMATTED_ID).read_text()
    if warning := image.choose_cluster_id(environ, directories):
        container.log(warning)
    paths: dict[str, str] = {"log.dirs": Paths.of(*(str(files.writable(shell.path(each))) for each in directories))}
    for name, value in settings.items():
        if name.endswith(".location") or name in (JAAS_FILE, "metadata.log.dir"):
            paths[name] = str(files.real(shell.path(value.strip())))
        elif name.endswith(".url") and value.startswith("file:"):
            paths[name] = files.real(value.removeprefix("file:").strip()).as_uri()
    if "process.roles" not in settings:
        _claim_zookeeper(container, settings.get("zookeeper.connect", ""))
    config_file = None if file is None else str(files.real(file))
    profile = image.default_profile(settings)
    return Node(ClusterSpec(profile=profile, config_file=config_file, settings={**overrides, **paths}), environ)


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
    await _run_init_scripts(shell, streams)
    streams.out(started_lines(config.node_id).encode())
    container.set_ready()
    return await forever()


async def _run_init_scripts(shell: Shell, streams: Streams) -> None:
    """Run the scripts of Bitnami's image after the container's first startup."""
    folder, done = shell.container.files.real(image.INIT_SCRIPTS), shell.container.files.real("/.initialized")
    if folder.is_dir() and not done.exists():
        shell.container.open_ports |= shell.container.ports.used
        for script in sorted(folder.glob("*.sh")):
            if status := await shell.run(["sh", f"{image.INIT_SCRIPTS}/{script.name}"], streams):
                raise Refused(f"{image.INIT_SCRIPTS}/{script.name} has failed with status {status}")
        done.touch()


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
    files = shell.container.files
    if words[1:] == ["random-uuid"]:
        streams.out(f"{uuid_text(SystemEntropy().uuid())}\n".encode())
        return 0
    values = dict(pairwise(words))
    cluster_id = values.get("-t") or values.get("--cluster-id")
    if words[1:2] == ["format"] and cluster_id:
        if not files.real(_FORMATTED_ID).exists():
            files.writable(_FORMATTED_ID).write_text(cluster_id)
        if all(_PLAIN_FORMAT.fullmatch(word) or word == cluster_id for word in words[2:]):
            return 0
    file = shell.path(values.get("-c") or values.get("--config") or "/etc/kafka/kafka.properties")
    try:
        node = _plan(shell, file, {})
    except START_ERRORS as error:
        raise Refused(f"kafka-storage: {error_text(error)}") from None
    if not files.real(file).exists():
        files.writable(file).touch()
    paths = {f"KAFKA_{name.upper().replace('.', '_')}": str(value) for name, value in node.spec.settings.items()}
    if status := await run_tool(shell, words, streams, {**files.variables, **paths}):
        raise Refused(f"kafka-storage has failed with status {status}: see the container's log")
    return 0


async def _tool(shell: Shell, words: list[str], streams: Streams) -> int:
    container = shell.container
    changed = re.fullmatch(r"advertised\.listeners=\[?(.*?)\]?", words[-1])
    if words[0] == "kafka-configs" and changed and "--add-config" in words and container.nodes:
        return await _advertise(container, changed[1])
    if "--zookeeper" in words[:-1]:
        at = words.index("--zookeeper")
        words = [*words[:at], "--bootstrap-server", await _plain_address(container), *words[at + 2 :]]
    return await run_tool(shell, words, streams)


async def _advertise(container: Container, listeners: str) -> int:
    """Restart the broker with other advertised listeners. Older modules change them while ZooKeeper's broker runs."""
    node = container.nodes[0]
    await node.await_ready()
    await node.stop(is_clean=True)
    container.nodes.remove(node)
    settings = {**node.spec.settings, ADVERTISED: listeners}
    try:
        await container.start_node(Node(node.spec._replace(settings=settings), node.environ))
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
