"""`klamm start`: converts its options to a `ClusterSpec`, and runs the cluster until it is stopped."""

from __future__ import annotations

import argparse
import asyncio
import logging
import os
import sys
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final

from klamm.cli import StoreOnce
from klamm.launch.logs import configure
from klamm.launch.node import NodeInProcess
from klamm.launch.plan import plan_cluster
from klamm.launch.runner import Runner, run_main, serve
from klamm.launch.spec import CONTROL_PORT, DEFAULT_DATA_DIR, DEFAULT_SECURE_DIR, SERVICE_PORTS, SHARED, ClusterSpec
from klamm.server.config.broker_config import parse_overrides
from klamm.server.config.sources.client_listener import advertised_host
from klamm.server.config.sources.environment import log_level_from
from klamm.server.config.sources.profiles import DEFAULT_HOST, PROFILES
from klamm.system import processes

if TYPE_CHECKING:
    from klamm.presets.preset import Preset

log = logging.getLogger(__name__)

_EPILOG = """\
Settings have Kafka's names. Each source overrides the ones before it: the profile, the --config file,
environment variables as in the Kafka images (KAFKA_NUM_PARTITIONS sets num.partitions), --override.

examples:
  klamm start                                   127.0.0.1:9092, data in ./klamm-data
  klamm start --memory --port 0 --ready-file -  a free port, printed as JSON; data in memory
  klamm start --registry                        with a Schema Registry on http://127.0.0.1:8081
  klamm start --topic orders:6 --control        with a topic, and a port for 'klamm control'
  klamm start --brokers 3                       a cluster on 127.0.0.1:9092 to 9094, data in ./klamm-data/node-1, ...
  klamm start --brokers 3 --controllers 3       the same, with dedicated controllers
  klamm start --spec klamm.json                 options from a file, such as {"brokers": 3, "registry": true}
  klamm start server.properties --override log.retention.hours=1"""
_SERVICE_HELP: Final = {
    "registry": "run a Schema Registry",
    "rest": "run a Confluent-compatible REST Proxy",
    "metrics": "serve metrics for Prometheus",
    "console": "run the web console",
    SHARED: "run all of them on one port",
}
_STOP_ON_CLOSE: Final = "--stop-on-stdin-close"
_PROGRESS_FROM: Final = 200
"""The minimum number of partition logs for which startup shows a progress line while it loads them."""


def add_config_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the options for a node's config and feature levels, which `klamm start` and `klamm format` share."""
    parser.add_argument("--config", dest="config_file", metavar="FILE", help="a server.properties file")
    parser.add_argument(
        "--override", metavar="KEY=VALUE", action="append", default=[], help="set one setting; can be repeated"
    )
    parser.add_argument(
        "--data-dir", metavar="DIR", help=f"directory for the data (default: log.dirs, or ./{DEFAULT_DATA_DIR})"
    )
    parser.add_argument(
        "--profile",
        choices=sorted(PROFILES, reverse=True),
        help="the set of default settings\ntest: one replica, no delays (default)\nkafka: Kafka's defaults",
    )
    parser.add_argument(
        "--release-version",
        metavar="RELEASE",
        help="give a new cluster the feature levels of this Kafka release, 4.0 or later (default: the newest)",
    )
    parser.add_argument(
        "--feature",
        metavar="NAME=LEVEL",
        action="append",
        default=[],
        help="level of one feature in a new cluster; can be repeated",
    )


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.epilog = _EPILOG
    parser.add_argument("file", nargs="?", metavar="FILE", help="the same as --config FILE")
    parser.add_argument("--spec", metavar="FILE", help="read options from a JSON file; the command line overrides them")
    add_config_arguments(parser)
    parser.add_argument("--memory", action="store_true", default=None, help="keep all data in memory")
    parser.add_argument(
        "--port",
        type=int,
        metavar="PORT",
        help="port of the first listener (default: 9092)\n0: a free port, reused after a restart if possible",
    )
    parser.add_argument("--host", metavar="HOST", help="address of the first listener (default: 127.0.0.1)")
    parser.add_argument(
        "--brokers", type=int, metavar="N", help="run a cluster with N brokers, each in its own process"
    )
    parser.add_argument(
        "--controllers",
        type=int,
        metavar="N",
        help="with --brokers: N dedicated controllers (default: the brokers are also controllers)",
    )
    parser.add_argument("--restart", action="store_true", default=None, help="with --brokers: restart nodes that die")
    parser.add_argument(
        "--secure",
        metavar="KIND",
        help="for tests: require TLS, a certificate or a password, or apply ACLs;\n"
        "a comma-separated list of tls, mtls, plain, scram, oauth, iam and acl; prints the client settings",
    )
    parser.add_argument(
        "--secure-dir",
        metavar="DIR",
        help=f"the directory for the certificates of --secure (default: ./{DEFAULT_SECURE_DIR})",
    )
    parser.add_argument(
        "--allow", action="append", metavar="KIND", help="start in spite of a finding of the kind that a refusal names"
    )
    _add_test_arguments(parser)
    _add_service_arguments(parser)
    _add_process_arguments(parser)


def _add_service_arguments(parser: argparse.ArgumentParser) -> None:
    services = parser.add_argument_group(
        "HTTP services",
        "each with an optional port (0: a free port); with --brokers: one for each broker, on consecutive ports",
    )
    for name, port in SERVICE_PORTS.items():
        text = f"{_SERVICE_HELP[name]} (default port: {port})"
        services.add_argument(f"--{name}", type=int, nargs="?", const=True, metavar="PORT", help=text)
    services.add_argument(
        "--console-remote", action="store_true", default=None, help="serve the console to other machines, too"
    )
    services.add_argument(
        "--http-origin",
        dest="http_origins",
        metavar="ORIGIN",
        action="append",
        help="allow browser requests from this origin (CORS), such as http://localhost:3000; can be repeated",
    )
    services.add_argument(
        "--http-host",
        dest="http_hosts",
        metavar="NAME",
        action="append",
        help="accept browser requests for this host name, such as a container's or proxy's; can be repeated",
    )


def _add_test_arguments(parser: argparse.ArgumentParser) -> None:
    group = parser.add_argument_group("for tests")
    group.add_argument(
        "--topic",
        dest="topics",
        metavar="NAME[:N]",
        action="append",
        help="create a topic with N partitions at startup; can be repeated\n"
        "also NAME:N:REPLICAS:CLEANUP_POLICY, as in KAFKA_CREATE_TOPICS",
    )
    group.add_argument(
        "--group",
        dest="groups",
        metavar="NAME[:TYPE]",
        action="append",
        help="create an empty group at startup, which expires like any other; can be repeated\n"
        "TYPE: classic (default), consumer, share or streams",
    )
    group.add_argument(
        "--seed",
        action=StoreOnce,
        metavar="FILE",
        help="load topics, groups, schemas and records at startup: TOML, JSON, or lines of 'klamm consume --json'",
    )
    group.add_argument(
        "--control",
        nargs="?",
        const=True,
        metavar="[HOST:]PORT",
        help=f"serve the controls for 'klamm control' over HTTP (default: {DEFAULT_HOST}:{CONTROL_PORT})",
    )
    group.add_argument(
        "--api-versions",
        metavar="LIMITS",
        help="offer only the API versions of an older release, or limit single APIs: 2.8, or 3.9,Fetch=11",
    )
    group.add_argument(
        "--fault",
        dest="faults",
        metavar="RULE",
        action="append",
        help="inject a fault, as in api=Produce,nth=2,do=error,error=NOT_ENOUGH_REPLICAS; can be repeated",
    )


def _add_process_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the options that configure this process rather than the cluster."""
    parser.add_argument(
        "--ready-file",
        metavar="FILE",
        help="write the addresses to this file as JSON when ready; - is the standard output",
    )
    parser.add_argument(
        _STOP_ON_CLOSE,
        action="store_true",
        help="stop when the pipe on standard input is closed, as when the parent process exits",
    )
    parser.add_argument(
        "--log-format", choices=("text", "json"), default="text", help="format of the log lines (default: text)"
    )
    parser.add_argument(
        "--log-level",
        choices=("debug", "info", "warning", "error"),
        help="minimum level of log messages (default: info)",
    )
    parser.add_argument("--as-kafka-server-start", action="store_true", help=argparse.SUPPRESS)


def spec_of(args: argparse.Namespace, base: ClusterSpec) -> ClusterSpec:
    """Return `base`, overridden by the command-line options. Raises ValueError."""
    options = {name: value for name in ClusterSpec._fields if (value := getattr(args, name, None)) is not None}
    features = dict(base.features)
    for entry in args.feature:
        name, equals, level = entry.partition("=")
        if not equals or not level.isdecimal():
            raise ValueError(f"--feature must have the form NAME=LEVEL with a number, not {entry!r}")
        features[name] = int(level)
    return base._replace(**options, settings={**base.settings, **parse_overrides(args.override)}, features=features)


def read_spec(args: argparse.Namespace) -> ClusterSpec:
    """Build the `ClusterSpec` from the --spec file and the command line. Raises ValueError or OSError."""
    base = ClusterSpec()
    if args.spec is not None:
        from klamm.system.text_files import read_limited

        try:
            base = ClusterSpec.from_json(read_limited(args.spec))
        except ValueError as error:
            raise ValueError(f"--spec {args.spec}: {error}") from None
    if args.file is not None and args.config_file is not None:
        raise ValueError(f"two settings files were given, {args.file} and --config {args.config_file}: remove one")
    spec = spec_of(args, base)
    return spec if args.file is None else spec._replace(config_file=args.file)


def run(args: argparse.Namespace) -> int:
    return run_main(_run(args))


async def _run(args: argparse.Namespace) -> int:
    args.log_level = args.log_level or log_level_from(os.environ) or "info"
    configure(args.log_format, args.log_level)
    if args.stop_on_stdin_close and not processes.has_parent_pipe():
        raise ValueError(
            f"{_STOP_ON_CLOSE}: the standard input must be a pipe that the program that starts klamm keeps open"
        )
    spec = read_spec(args)
    if spec.faults and spec.control is False:
        from klamm.faults.rules import broker_rules

        spec.check()
        broker_rules(spec.faults, can_release=False)
    if spec.secure is None and (args.secure_dir or spec.secure_dir != DEFAULT_SECURE_DIR):
        raise ValueError("--secure-dir alone does not protect the broker: add --secure, such as --secure tls")
    run_nodes = _run_node if spec.brokers is None else _run_cluster
    if not args.ready_file:
        return await run_nodes(args, spec)
    from klamm.cli.ready_file import replacing_ready_file

    with replacing_ready_file(args.ready_file):
        return await run_nodes(args, spec)


def _default_settings(spec: ClusterSpec) -> dict[str, str]:
    # Clients that are still running have producer ids and member epochs from the previous in-memory cluster.
    return {"klamm.replaces.cluster": "true"} if spec.memory else {}


async def _run_node(args: argparse.Namespace, spec: ClusterSpec) -> int:
    plan = plan_cluster(spec, os.environ, defaults=_default_settings(spec))
    stopping, (node_plan,) = asyncio.Event(), plan.nodes
    processes.on_stop(stopping.set)
    if args.stop_on_stdin_close:
        processes.watch_parent(lambda line: None, stopping.set)
    node = NodeInProcess(node_plan, _show_progress if sys.stderr.isatty() else None)
    runner = Runner(plan, [node])
    runner.on_relocated = lambda: _announce(args, runner, runner.ready(), is_first=False)
    return await serve(runner, stopping, lambda: _announce(args, runner, runner.ready(), is_first=True))


async def _run_cluster(args: argparse.Namespace, spec: ClusterSpec) -> int:
    from klamm.cli.supervisor import Supervisor
    from klamm.launch.ports import Ports

    def on_change(ready: Mapping[str, Any], is_first: bool) -> None:
        ports.nodes_listen()
        _announce(args, supervisor.runner, ready, is_first=is_first)

    ports = Ports()
    try:
        plan = plan_cluster(spec, os.environ, ports, defaults=_default_settings(spec))
        supervisor = Supervisor(plan, on_change, args.log_format, args.log_level)
        if args.stop_on_stdin_close:
            processes.watch_parent(supervisor.on_command, supervisor.stop)
        return await supervisor.run()
    finally:
        ports.release()


def _announce(args: argparse.Namespace, runner: Runner, ready: Mapping[str, Any], *, is_first: bool) -> None:
    """Write the ready file. If `is_first` is set, also print how clients connect to a secured cluster."""
    if runner.preset is not None and is_first:
        from klamm.cli.ready_file import announce

        text = describe_clients(runner.preset, ready["bootstrap_servers"], runner.plan.spec)
        announce(f"{text}\n", sys.stderr if args.ready_file == "-" else sys.stdout)
    if args.ready_file:
        from klamm.cli.ready_file import write_ready

        write_ready(args.ready_file, ready)
    if args.as_kafka_server_start:
        from klamm.cli.kafka_tools.server_start import print_started

        print_started(ready["nodes"][0]["id"])


def describe_clients(preset: Preset, bootstrap: str, spec: ClusterSpec) -> str:
    """Return the clients' snippets. Store the passwords, and `client.properties` unless the user has edited it."""
    from pathlib import Path

    from klamm.launch.own_files import has_other_data
    from klamm.presets.passwords import PUBLISHED, USER, passwords_from, store_passwords, stored_variable
    from klamm.presets.secure_folder import prepare_folder, write_private
    from klamm.presets.snippets import is_generated, properties, snippets

    file, host = Path(spec.secure_dir).absolute() / "client.properties", advertised_host(spec.host or DEFAULT_HOST)
    shown = preset if preset.passwords is PUBLISHED else preset._replace(passwords={USER: "PASSWORD"})
    before = passwords_from(stored_variable(file.parent))
    if preset.passwords is not PUBLISHED and preset.passwords != before:
        store_passwords(file.parent, preset.passwords)
    if has_other_data(str(file), lambda data: is_generated(data.decode("latin-1"), host, before)):
        log.warning("%s is not updated: klamm has not written it, or it was edited. Remove it to get a new one", file)
        return snippets(shown, bootstrap)
    prepare_folder(file.parent)
    write_private(file, properties(preset, bootstrap).encode())
    return f"{snippets(shown, bootstrap)}\n\nThe first is also in {file}"


def _show_progress(done: int, total: int) -> None:
    """Update the progress line on the terminal."""
    step = max(total // 100, 1)
    if total >= _PROGRESS_FROM and (done % step == 0 or done == total):
        end = "\n" if done == total else ""
        print(f"\rloading logs: {done} of {total} ({done * 100 // total}%)", end=end, file=sys.stderr, flush=True)
