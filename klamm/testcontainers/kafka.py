"""The programs of the Kafka images: those that start the broker, and Kafka's tools."""

from __future__ import annotations

import argparse
import re
from collections.abc import Mapping
from itertools import pairwise
from typing import Final

from klamm.cli.kafka_tools import TOOLS, storage
from klamm.cli.kafka_tools.server_start import started_lines
from klamm.kproto.uuids import uuid_text
from klamm.launch import image
from klamm.launch.plan import plan_cluster
from klamm.launch.runner import START_ERRORS, error_text
from klamm.runtime.entropy import SystemEntropy
from klamm.server.config.broker_config import BrokerConfig, parse_overrides
from klamm.server.config.listeners import ADVERTISED, PLAINTEXT
from klamm.testcontainers.container import KILLED, Container
from klamm.testcontainers.errors import Refused
from klamm.testcontainers.kafka_settings import GENERATED_FILE, plan_node
from klamm.testcontainers.nodes import Node
from klamm.testcontainers.shell.interpreter import Program, Shell, Streams
from klamm.testcontainers.shell.utilities import forever
from klamm.testcontainers.tools import run_tool

_SET_BY_MODULES: Final = re.compile(
    r"zookeeper\.|unstable\.api\.|rest\.bootstrap\.servers|confluent\.support\.metrics\.enable"
)
"""Settings without effect that are not worth a warning, because the modules of Testcontainers always set them."""
_MORE_LINES: Final = "[Controller id={0}] Ready to serve as the new controller with epoch 1\nKafka startTimeMs: {1}\n"
"""More lines of Kafka's log that tests wait for."""
_BALANCING_LINE: Final = "Checking need to trigger auto leader balancing"
"""The line of Kafka's log that Rust's module waits for after it has changed the advertised listeners."""


def config_of(node: Node) -> BrokerConfig:
    (status,) = node.cluster.nodes().values()
    return status.plan.config()


async def _serve(shell: Shell, file: str | None, overrides: Mapping[str, str], streams: Streams) -> int:
    container = shell.container
    is_waiting_for_cluster = bool(container.zookeeper)  # such a broker has no node yet
    if container.nodes or is_waiting_for_cluster:
        raise Refused("a container can start only one broker")
    try:
        plan = plan_node(shell, file, overrides)
    except START_ERRORS as error:
        raise Refused(f"the broker did not start: {error_text(error)}") from None
    for warning in plan.warnings:
        container.warn(warning)
    alone = container.broker(plan.spec, plan.environ)
    node = await container.host.zookeeper_clusters.start(container, alone, plan.settings)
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
    words = _in_strict_form(words)
    try:
        args, unknown = storage.make_parser(words[0]).parse_known_args(words[1:])
    except storage.Usage as usage:
        if usage.status:
            raise Refused(str(usage).splitlines()[-1]) from None
        streams.out(str(usage).encode())
        return 0
    for option in (word.partition("=")[0] for word in unknown if word.startswith("-")):
        raise Refused(f"klamm's containers cannot run `kafka-storage` with {option[:30]}")
    if args.command == "random-uuid" and not unknown:
        streams.out(f"{uuid_text(SystemEntropy().uuid())}\n".encode())
        return 0
    file = shell.path(getattr(args, "config_file", GENERATED_FILE))
    if args.command == "format" and args.cluster_id:
        container.formatted_id = container.formatted_id or args.cluster_id
        if _is_default_format(shell, args, file):
            return 0
    try:
        plan = plan_node(shell, file, {})
    except START_ERRORS as error:
        raise Refused(f"kafka-storage: {error_text(error)}") from None
    if not container.files.real(file).exists():
        container.files.writable(file).touch()
    settings = {**plan.spec.settings, **container.host.options.overrides}
    paths = {f"KAFKA_{name.upper().replace('.', '_')}": str(value) for name, value in settings.items()}
    tool_shell = shell.child()
    tool_shell.environ = plan.environ | {"KAFKA_OPTS": shell.environ.get("KAFKA_OPTS", "")}  # `run_tool` maps its paths
    if args.command != "random-uuid":
        words = [*words, "--config", file]  # the last one counts, and `run_tool` maps its path
    if status := await run_tool(tool_shell, words, streams, {**container.files.variables, **paths}):
        raise Refused(f"kafka-storage has failed with status {status}: see the container's log")
    return 0


def _in_strict_form(words: list[str]) -> list[str]:
    """Rewrite the forms of `kafka-storage format` that the containers accept, but the tool's parser does not.

    These are a cluster id that begins with a hyphen, `=true` after a flag, and a missing `--config`.
    """
    if words[1:2] != ["format"]:
        return words
    strict = [*words[:2], "--config", GENERATED_FILE]
    for word in words[2:]:
        if strict[-1] in ("-t", "--cluster-id"):
            strict[-1] = f"--cluster-id={word}"
        else:
            strict.append(re.sub("^(--ignore-formatted|--standalone)=true$", r"\1", word))
    return strict


def _is_default_format(shell: Shell, args: argparse.Namespace, file: str) -> bool:
    """Return whether `kafka-storage format` only asks for what a broker does anyway when it first starts."""
    has_records = args.add_scram or args.feature or args.release_version is not None
    has_voters = args.initial_controllers is not None or args.no_initial_controllers
    founds_quorum = args.standalone and _expects_other_controllers(shell, file)
    return not (has_records or has_voters or founds_quorum)


def _expects_other_controllers(shell: Shell, file: str) -> bool:
    """Return whether the node has several bootstrap servers. Unless it is formatted, it then waits for their quorum."""
    files = shell.container.files
    try:
        settings = image.read_settings(file if files.real(file).exists() else None, shell.environ | files.variables)
    except START_ERRORS:
        return False  # the node reports it when it starts
    return "," in settings.get("controller.quorum.bootstrap.servers", "")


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
