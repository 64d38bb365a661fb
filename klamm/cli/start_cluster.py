"""`klamm start --brokers N`: a cluster on this machine, with a process for each node."""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import json
import os
import shutil
import sys
import tempfile
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

from klamm.cli.client_access import OPEN, Access
from klamm.cli.parent_pipe import STANDARD_INPUT, call_when_closed
from klamm.cli.ready_file import write_ready
from klamm.cli.rolling_restart import check_health
from klamm.cli.supervisor import Supervisor
from klamm.kproto.uuids import uuid_text
from klamm.launch.directories import (
    STATE_FILE,
    ClusterNode,
    ClusterOptions,
    cluster_id_of,
    create_nodes,
    free_ports,
    locked,
    plan_nodes,
)
from klamm.launch.services import ClusterServices
from klamm.launch.settings_sources import read_sources
from klamm.runtime.entropy import SystemEntropy
from klamm.server.config.addresses import Address
from klamm.server.config.broker_config import parse_overrides
from klamm.server.config.environment import cluster_id_from
from klamm.server.config.local_cluster import OVERRIDES_VARIABLE, LocalNode
from klamm.server.config.profiles import DEFAULT_HOST, DEFAULT_PORT
from klamm.server.security import node_secret

if TYPE_CHECKING:
    from klamm.cli.secure.cluster import SecureCluster


def run_cluster(args: argparse.Namespace, environ: Mapping[str, str], default_directory: str) -> int:
    """Prepare the nodes and run them until a signal. Raises the errors of `plan_nodes` and `create_nodes`."""
    sources = read_sources(args.config, environ, args.override)
    secret = node_secret.secret_from(environ) or node_secret.new_secret(SystemEntropy())
    directory = tempfile.mkdtemp(prefix="klamm-") if args.memory else args.data_dir or default_directory
    try:
        secure = None
        if args.secure is not None:
            from klamm.cli.secure.cluster import SecureCluster

            secure = SecureCluster(args, free_ports)
        options = ClusterOptions(
            directory,
            args.brokers,
            args.controllers,
            DEFAULT_HOST if secure else args.host or DEFAULT_HOST,
            0 if secure else DEFAULT_PORT if args.port is None else args.port,
            args.profile,
            {entry.name: entry.value for entry in sources.properties},
            sources.environ,
            sources.overrides,
            args.memory,
            sources.references,
        )
        plan = plan_nodes(options)
        with locked(directory):
            nodes = create_nodes(options, plan, cluster_id_from(environ))
            return _run(args, {**environ, node_secret.VARIABLE: secret}, sources.texts, directory, nodes, secure)
    finally:
        if args.memory:
            shutil.rmtree(directory, ignore_errors=True)


def _run(
    args: argparse.Namespace,
    environ: Mapping[str, str],
    given: Mapping[str, str],
    directory: str,
    nodes: Sequence[ClusterNode],
    secure: SecureCluster | None,
) -> int:
    from klamm.server.network.event_loop import new_event_loop

    state_file = os.path.join(directory, STATE_FILE)
    _remove(state_file)  # left by a killed process
    secret = environ[node_secret.VARIABLE]
    brokers = {node.node_id: Address(node.host, node.port) for node, _ in nodes if node.port}
    access = OPEN if secure is None else Access(login=node_secret.node_login(secret))
    cluster_id = cluster_id_from(environ) or uuid_text(SystemEntropy().uuid()) if args.memory else None
    known_id = cluster_id or cluster_id_of(nodes[0])
    if cluster_id is not None:  # with --memory, the nodes have no formatted directories with a common cluster id
        environ = {**environ, "CLUSTER_ID": cluster_id}
    is_encrypted = secure is not None and secure.preset.files is not None
    listeners = brokers if secure is None else secure.addresses
    services = ClusterServices(args, listeners, free_ports, is_encrypted=is_encrypted)

    def write_state(ready: Mapping[str, Any]) -> None:
        ready = {**ready, "cluster_id": known_id, **services.addresses()}
        if secure is not None:
            ready = secure.with_addresses(ready)
            secure.introduce(ready["bootstrap_servers"])
        write_ready(state_file, {"pid": os.getpid(), **ready})
        if args.ready_file:
            write_ready(args.ready_file, ready)

    def command(node: ClusterNode, ready_file: str, pipe: int) -> list[str]:
        words = command_of(args, node, ready_file, pipe) + services.arguments(node.node.node_id)
        creates_users = secure is not None and secure.preset.scram_users and node is nodes[0]
        return [*words, f"--secure-users={directory}"] if creates_users else words

    def environment(node: ClusterNode) -> dict[str, str]:
        return {**environ, OVERRIDES_VARIABLE: json.dumps(overrides_of(args, node.node, secret, given, secure))}

    supervisor = Supervisor(
        nodes,
        command,
        restart=args.restart,
        environment=environment,
        on_change=write_state,
        is_json=args.log_format == "json",
        check_health=None if args.memory else lambda: check_health(list(brokers.values()), access),
    )
    try:
        with asyncio.Runner(loop_factory=new_event_loop) as runner:
            return runner.run(_supervise(supervisor, secure, is_ending_with_stdin=args.stop_on_stdin_close))
    finally:
        _remove(state_file)


async def _supervise(supervisor: Supervisor, secure: SecureCluster | None, *, is_ending_with_stdin: bool) -> int:
    if secure is not None:
        await secure.start()
    if is_ending_with_stdin:
        call_when_closed(STANDARD_INPUT, supervisor.stop)
    return await supervisor.run()


def _remove(path: str) -> None:
    with contextlib.suppress(FileNotFoundError):
        os.remove(path)


def command_of(args: argparse.Namespace, node: ClusterNode, ready_file: str, pipe: int) -> list[str]:
    """The command line of one node."""
    # -P: a module in the user's folder must not replace one of Python's.
    command = [sys.executable, "-P", "-m", "klamm", "start", "--config", node.settings_file, "--profile", args.profile]
    command += ["--ready-file", ready_file, "--log-format", args.log_format, "--log-level", args.log_level]
    command += ["--end-with", str(pipe)]
    # In the file, a comma in the path would separate two directories.
    command.append("--memory" if args.memory else f"--data-dir={node.log_directory}")
    return command


def overrides_of(
    args: argparse.Namespace, node: LocalNode, secret: str, given: Mapping[str, str], secure: SecureCluster | None
) -> dict[str, str]:
    """The settings of a node above those of its file and its variables. `given`: all of the user's."""
    own = {**parse_overrides(args.override), **node.overrides}
    if secure is not None:
        return secure.overrides(node, secret, given, own)
    return own | node_secret.for_quorum(secret, given)
