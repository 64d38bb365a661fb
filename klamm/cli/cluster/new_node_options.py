"""The options of `klamm cluster hand-over` that describe the new nodes."""

from __future__ import annotations

import argparse
import os
import re
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from klamm.handover.options import HandOverOptions

_NODES_MAX = 100


def add_arguments(parser: argparse.ArgumentParser) -> None:
    group = parser.add_argument_group("the new nodes", "a resumed hand-over reads these from --dir")
    group.add_argument("--brokers", type=int, metavar="N", help="number of brokers (default: unchanged)")
    group.add_argument(
        "--controllers",
        type=int,
        metavar="N",
        help="number of dedicated controllers, or 0 to make the brokers controllers too (default: unchanged)",
    )
    group.add_argument(
        "--hosts", metavar="HOST,...", help="hosts, assigned round-robin, brokers first (default: this machine)"
    )
    group.add_argument(
        "--port", type=int, metavar="PORT", help="first port on each host (default: free ports locally, else 9092)"
    )
    group.add_argument(
        "--override",
        metavar="[ID:]KEY=VALUE",
        action="append",
        default=[],
        help="set one setting on all new nodes, or on node ID; can be repeated",
    )
    group.add_argument(
        "--old-config", metavar="FILE", help="an old node's server.properties, for secrets that brokers hide"
    )
    group.add_argument(
        "--secure-dir",
        metavar="DIR",
        help="the directory of `klamm start --secure` (default: where --command-config is, or ./klamm-secure)",
    )
    group.add_argument("--start", action="store_true", help="start the nodes on this machine; they keep running")
    kafka = group.add_mutually_exclusive_group()
    kafka.add_argument("--kafka-home", metavar="DIR", help="an unpacked distribution of Kafka, or a folder of its jars")
    kafka.add_argument(
        "--kafka-release", metavar="RELEASE", help="the Kafka release, such as 4.1; --start downloads it with Maven"
    )
    group.add_argument(
        "--registry",
        type=int,
        nargs="?",
        const=8081,
        metavar="PORT",
        help="with --to klamm: the brokers run a Schema Registry (default port: 8081)",
    )


def options_from(args: argparse.Namespace) -> HandOverOptions:
    """Validate the parsed arguments and convert them to `HandOverOptions`. Raises ValueError or OSError."""
    from klamm.cli.client_access import read_settings
    from klamm.engine.installation import Installation
    from klamm.engine.releases import version_of
    from klamm.handover.options import HandOverOptions
    from klamm.kproto.release import KAFKA_VERSION
    from klamm.launch.spec import DEFAULT_SECURE_DIR
    from klamm.server.security.node_secret import secret_from

    _check(args)
    directory = Path(args.dir or f"hand-over-to-{args.to}").resolve()
    if "," in str(directory):
        raise ValueError(f"--dir: {directory} has a comma, which would separate two log directories")
    installation = Installation.at(args.kafka_home) if args.kafka_home else None
    release = installation.release if installation else args.kafka_release and version_of(args.kafka_release)
    secure_dirs = (
        [args.secure_dir] if args.secure_dir else [os.path.dirname(args.command_config or ""), DEFAULT_SECURE_DIR]
    )
    return HandOverOptions(
        args.to,
        directory,
        is_local=args.start,
        release=release or (KAFKA_VERSION if args.start and args.to == "kafka" else None),
        installation=installation,
        brokers=args.brokers,
        controllers=args.controllers,
        replication_factor=getattr(args, "replication_factor", None),
        hosts=_hosts(args.hosts),
        port=args.port,
        overrides=_overrides(args.override),
        old_settings=read_settings(args.old_config),
        secure_dirs=[Path(each).absolute() for each in secure_dirs],
        node_secret=secret_from(os.environ),
        registry_port=args.registry,
    )


def _check(args: argparse.Namespace) -> None:
    for name, low, high in (
        ("brokers", 1, _NODES_MAX), ("controllers", 0, _NODES_MAX), ("port", 1, 65535), ("registry", 1, 65535)
    ):  # fmt: skip
        if (value := getattr(args, name)) is not None and not low <= value <= high:
            raise ValueError(f"--{name} must be from {low} to {high}, not {value}")
    if args.to == "klamm" and (args.kafka_home or args.kafka_release):
        raise ValueError("--kafka-home and --kafka-release require --to kafka")
    if args.to == "kafka" and args.registry is not None:
        raise ValueError("--registry requires --to klamm: Kafka has no Schema Registry")


def _hosts(text: str | None) -> list[str]:
    from klamm.server.config.listeners import ANY_HOST
    from klamm.system.addresses import is_host

    hosts = [] if text is None else [each.strip().strip("[]") for each in text.split(",")]
    for host in hosts:
        if host in ANY_HOST or not is_host(host) or host.count(":") == 1:
            raise ValueError(f"--hosts must be names or addresses of machines, without ports, not {host!r}")
    return hosts


def _overrides(arguments: list[str]) -> dict[str, str]:
    from klamm.server.config.broker_config import parse_overrides

    overrides = {}
    for argument in arguments:
        node = match[0] if (match := re.match(r"[0-9]+:", argument)) else ""
        ((name, text),) = parse_overrides([argument.removeprefix(node)]).items()
        overrides[f"{int(node[:-1])}:{name}" if node else name] = text
    return overrides
