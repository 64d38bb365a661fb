"""`klamm start`: runs a node until it gets a signal, or a cluster (`start_cluster.py`)."""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import errno
import gc
import logging
import os
import signal
import sys
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from klamm.cli.node_process import LEAVE
from klamm.cli.parent_pipe import OPTION, STANDARD_INPUT, call_when_closed, check_standard_input
from klamm.cli.ready_file import prepare_ready_file, write_ready
from klamm.launch.services import OptionalServices, add_service_arguments

if TYPE_CHECKING:
    from klamm.cli.kept_port import KeptPort
    from klamm.server.config.broker_config import BrokerConfig
    from klamm.server.node import Node

log = logging.getLogger(__name__)

DEFAULT_DATA_DIR = "klamm-data"
_DEFAULT_SECURE_DIR = "klamm-secure"

_EPILOG = """\
Settings have Kafka's names. Each source overrides the ones before it: the profile, the --config file,
environment variables as in the Kafka images (KAFKA_NUM_PARTITIONS sets num.partitions), --override.

examples:
  klamm start                                   127.0.0.1:9092, data in ./klamm-data
  klamm start --memory --port 0 --ready-file -  a free port, printed as JSON; data in memory
  klamm start --registry                        with a Schema Registry on http://127.0.0.1:8081
  klamm start --brokers 3                       a cluster on 127.0.0.1:9092 to 9094, data in ./klamm-data/node-1, ...
  klamm start --brokers 3 --controllers 3       the same, with dedicated controllers
  klamm start --config server.properties --override log.retention.hours=1"""


def add_config_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments for a node's configuration, for all commands that need it."""
    parser.add_argument("--config", metavar="FILE", help="a server.properties file")
    parser.add_argument(
        "--override", metavar="KEY=VALUE", action="append", default=[], help="set one setting; can be repeated"
    )
    parser.add_argument(
        "--data-dir", metavar="DIR", help=f"directory for the data (default: log.dirs, or ./{DEFAULT_DATA_DIR})"
    )
    parser.add_argument(
        "--profile",
        choices=("test", "kafka"),
        default="test",
        help="defaults of the settings\ntest: one replica, no delays (default)\nkafka: Kafka's defaults",
    )


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.epilog = _EPILOG
    add_config_arguments(parser)
    parser.add_argument("--memory", action="store_true", help="keep all data in memory")
    parser.add_argument(
        "--port",
        type=int,
        metavar="PORT",
        help="port of the first listener (default: 9092)\n0: a free port, the same at the next start if possible",
    )
    parser.add_argument("--host", metavar="HOST", help="address of the first listener (default: 127.0.0.1)")
    parser.add_argument(
        "--brokers", type=int, metavar="N", help="run a cluster with N brokers, each in its own process"
    )
    parser.add_argument(
        "--controllers",
        type=int,
        default=0,
        metavar="N",
        help="with --brokers: N dedicated controllers (default: the brokers are also controllers)",
    )
    parser.add_argument("--restart", action="store_true", help="with --brokers: restart nodes that die")
    add_service_arguments(parser)
    parser.add_argument(
        "--secure",
        metavar="KIND",
        help="for tests: ask clients for TLS, a certificate or a password, and have rules for users;\n"
        "some of tls, mtls, plain, scram, oauth, acl, separated by commas; prints how clients connect",
    )
    parser.add_argument(
        "--secure-dir",
        metavar="DIR",
        default=_DEFAULT_SECURE_DIR,
        help=f"the directory for the certificates of --secure (default: ./{_DEFAULT_SECURE_DIR})",
    )
    parser.add_argument("--secure-users", metavar="DIR", help=argparse.SUPPRESS)
    parser.add_argument("--end-with", type=int, metavar="FD", help=argparse.SUPPRESS)
    parser.add_argument(
        "--ready-file",
        metavar="FILE",
        help="write the addresses to this file as JSON when ready; - is the standard output",
    )
    parser.add_argument(
        OPTION,
        action="store_true",
        help="stop when the standard input, a pipe, is closed: when the program that started klamm ends",
    )
    parser.add_argument(
        "--log-format", choices=("text", "json"), default="text", help="format of the log lines (default: text)"
    )
    parser.add_argument(
        "--log-level",
        choices=("debug", "info", "warning", "error"),
        help="minimum level of log messages (default: info)",
    )


def run(args: argparse.Namespace) -> int:
    from klamm.kproto.errors import KafkaError, ProtocolError
    from klamm.launch.logs import configure
    from klamm.log.dirs.meta_properties import InvalidMetaProperties
    from klamm.log.disk.log_dir import LogDirError
    from klamm.metadata.storage_format import StorageError
    from klamm.server.config.environment import log_level_from
    from klamm.server.config.values import ConfigError
    from klamm.system.descriptors import raise_descriptor_limit

    try:
        args.log_level = args.log_level or log_level_from(os.environ) or "info"
        configure(args.log_format, args.log_level)
        raise_descriptor_limit()
        if args.stop_on_stdin_close:
            check_standard_input()
        if args.console_remote and args.console is None and args.http is None:
            print("klamm: --console-remote requires --console or --http", file=sys.stderr)
            return 1
        if args.memory and args.data_dir:
            log.warning("--data-dir is ignored with --memory: nothing is read from or written to %s", args.data_dir)
        if args.secure is None and args.secure_dir != _DEFAULT_SECURE_DIR:
            log.warning("--secure-dir is ignored without --secure: the broker is not protected")
        prepare_ready_file(args.ready_file)
        if args.brokers is not None:
            from klamm.cli.start_cluster import run_cluster

            return run_cluster(args, os.environ, DEFAULT_DATA_DIR)
        if args.controllers or args.restart:
            name = "--controllers" if args.controllers else "--restart"
            print(f"klamm: {name} requires --brokers", file=sys.stderr)
            return 1
        if args.end_with is not None:
            args.override += _overrides_of_parent()
        if args.secure is not None:
            from klamm.cli.secure.start import preset_of

            args.preset = preset_of(args)
            args.override = [*(f"{name}={value}" for name, value in args.preset.settings.items()), *args.override]
        config = load_config(args, os.environ, args.host, args.port, args.memory)
        if args.port == 0 and not args.memory and _has_free_port(config):
            return _serve_on_kept_port(args, config)
        return _serve(args, config)
    except (ConfigError, LogDirError, StorageError, InvalidMetaProperties, ProtocolError) as error:
        print(f"klamm: {error}", file=sys.stderr)
        return 1
    except KafkaError as error:
        print(f"klamm: {error.message or error}", file=sys.stderr)
        return 1
    except OSError as error:
        print(f"klamm: {error.strerror or error}{f': {error.filename}' if error.filename else ''}", file=sys.stderr)
        return 1


def _overrides_of_parent() -> list[str]:
    import json

    from klamm.server.config.local_cluster import OVERRIDES_VARIABLE

    return [f"{name}={text}" for name, text in json.loads(os.environ.pop(OVERRIDES_VARIABLE, "{}")).items()]


def load_config(
    args: argparse.Namespace,
    environ: Mapping[str, str],
    host: str | None = None,
    port: int | None = None,
    in_memory: bool = False,
) -> BrokerConfig:
    """Load a node's configuration from all sources. `host` and `port` override those of the first client listener.

    Raises ConfigError, OSError.
    """
    from klamm.launch.settings_sources import read_sources
    from klamm.log.disk.memory_disk import MEMORY_DIRECTORY
    from klamm.server.config.broker_config import BrokerConfig
    from klamm.server.config.values import ConfigError, Paths

    if port is not None and not 0 <= port <= 65535:
        raise ConfigError("--port", port, "a number from 0 to 65535")
    sources = read_sources(args.config, environ, args.override)
    overrides = dict(sources.overrides)
    if in_memory:
        overrides["log.dirs"] = MEMORY_DIRECTORY
    elif args.data_dir:
        overrides["log.dirs"] = Paths.of(args.data_dir)
    elif not sources.texts.keys() & {"log.dirs", "log.dir"}:
        overrides["log.dirs"] = DEFAULT_DATA_DIR
    return BrokerConfig.load(
        profile=args.profile,
        properties=sources.properties,
        properties_name=args.config or "",
        environ=sources.environ,
        overrides=overrides,
        host=host,
        port=port,
        exists=None if in_memory else os.path.exists,
    )


def _has_free_port(config: BrokerConfig) -> bool:
    """Whether clients get a port that the system chooses."""
    return any(endpoint.port == 0 for endpoint in config.listeners.advertised_broker[:1])


def _serve_on_kept_port(args: argparse.Namespace, config: BrokerConfig) -> int:
    """Serve on the port of the last start in this data directory, or on another one if it is in use."""
    from klamm.cli.kept_port import KeptPort, is_free

    kept = KeptPort(config.log_dirs[0])
    if kept.port and is_free(config.listeners.broker[0].host, kept.port):
        try:
            return _serve(args, load_config(args, os.environ, args.host, kept.port), kept)
        except OSError as error:
            if error.errno != errno.EADDRINUSE:  # another process can take the port while the node loads its logs
                raise
    return _serve(args, config, kept)


def _serve(args: argparse.Namespace, config: BrokerConfig, kept: KeptPort | None = None) -> int:
    from klamm.server.network.event_loop import new_event_loop

    with asyncio.Runner(loop_factory=new_event_loop) as runner:
        return runner.run(_run_node(args, config, kept))


async def _run_node(args: argparse.Namespace, config: BrokerConfig, kept: KeptPort | None) -> int:
    from klamm.log.disk.disk import RealDisk
    from klamm.log.disk.memory_disk import MemoryDisk
    from klamm.server.node import Node

    loop = asyncio.get_running_loop()
    stop = asyncio.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, stop.set)
    if args.end_with is not None:
        call_when_closed(args.end_with, stop.set)
    if args.stop_on_stdin_close:
        call_when_closed(STANDARD_INPUT, stop.set)
    services = OptionalServices(args, config)
    disk = MemoryDisk() if args.memory else RealDisk()
    if config.scram_users:
        from klamm.server.formatting import format_new_node

        format_new_node(config, disk)
    node = Node(config, disk=disk, optional_services=services.new)
    stopping: asyncio.Future[bool] = asyncio.ensure_future(stop.wait())
    if not await _start(node, stopping):
        return 0
    if kept is not None:
        kept.keep(int(node.bootstrap_servers.rpartition(":")[2]))
    if args.secure is not None:
        from klamm.cli.secure.start import introduce

        await introduce(node, args.preset, args)
    elif args.secure_users is not None:
        from klamm.presets.users import create_users

        await create_users(node.broker, args.secure_users)
    # Everything allocated so far stays: exclude it from garbage collection.
    gc.collect()
    gc.freeze()
    gc.set_threshold(50_000, 4, 500)  # so that a collection of the middle generation takes a few ms
    if args.ready_file:
        row = {"id": node.node_id, "pid": os.getpid(), "address": node.bootstrap_servers, "roles": sorted(config.roles)}
        ready = {
            "bootstrap_servers": node.bootstrap_servers,
            "cluster_id": node.metadata.storage.cluster_id,
            "nodes": [row],
            **services.addresses(),
        }
        write_ready(args.ready_file, ready)
    if args.end_with is not None and args.ready_file:
        loop.add_signal_handler(LEAVE, lambda: asyncio.ensure_future(_leave(node, args.ready_file)))
    waited: list[asyncio.Future[Any]] = [stopping, node.failed]
    await asyncio.wait(waited, return_when=asyncio.FIRST_COMPLETED)
    if node.failed.done():
        stopping.cancel()
        await node.halt()
        print(f"klamm: {node.failed.result()}", file=sys.stderr)
        return 1
    await node.stop()
    return 0


async def _leave(node: Node, ready_file: str) -> None:
    """The first part of a stop of all nodes (`Supervisor`)."""
    await node.leave()
    with contextlib.suppress(FileNotFoundError):
        os.remove(ready_file)


async def _start(node: Node, stopping: asyncio.Future[bool]) -> bool:
    """Start the node. Returns False if it was stopped during the start, which can be long after a crash."""
    starting = asyncio.ensure_future(node.start(_show_progress if sys.stderr.isatty() else None))
    waited: list[asyncio.Future[Any]] = [starting, stopping]
    await asyncio.wait(waited, return_when=asyncio.FIRST_COMPLETED)
    if not starting.done():
        starting.cancel()
    try:
        await starting
    except asyncio.CancelledError:
        return False
    except BaseException:
        stopping.cancel()
        raise
    return True


_SHOWN_FROM = 200
"""With fewer logs, loading is too fast for a progress line."""


def _show_progress(done: int, total: int) -> None:
    """Update the progress line on the terminal."""
    step = max(total // 100, 1)
    if total >= _SHOWN_FROM and (done % step == 0 or done == total):
        end = "\n" if done == total else ""
        print(f"\rloading logs: {done} of {total} ({done * 100 // total}%)", end=end, file=sys.stderr, flush=True)
