"""`kafka-storage`: format log directories, show them, and generate ids.

`format` does what `klamm format` does, for a later `klamm start` with the same settings file and environment. Unlike
Kafka's tool, it reads the KAFKA_... variables of the environment, too, because `klamm start` does.
"""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Sequence
from typing import TYPE_CHECKING, NoReturn

from klamm.log.dirs.meta_properties import FILE, MetaProperties, read

if TYPE_CHECKING:
    from klamm.server.config.broker_config import BrokerConfig


class Usage(Exception):
    """The arguments are invalid (`status` 1), or ask for help (`status` 0). The message is what the tool prints."""

    def __init__(self, text: str, status: int) -> None:
        super().__init__(text)
        self.status = status


class _Parser(argparse.ArgumentParser):
    """A parser that neither prints nor exits, because `klamm testcontainers` also uses it in its own process."""

    def error(self, message: str) -> NoReturn:
        raise Usage(f"{self.format_usage()}{self.prog}: error: {message}\n", 1)

    def print_help(self, file: object = None) -> NoReturn:
        raise Usage(self.format_help(), 0)


def make_parser(name: str) -> argparse.ArgumentParser:
    """Return the tool's parser, whose methods raise `Usage`."""
    parser = _Parser(name, description="The Kafka storage tool.")
    commands = parser.add_subparsers(dest="command", metavar="{info,format,random-uuid}", required=True)
    commands.add_parser("random-uuid", help="print a random id")
    info = commands.add_parser("info", help="show the log directories of a node")
    info.set_defaults(feature=[])
    info.add_argument(
        "--config", "-c", dest="config_file", metavar="FILE", required=True, help="the settings file of the node"
    )
    form = commands.add_parser("format", help="format the log directories of a node")
    form.add_argument(
        "--config", "-c", dest="config_file", metavar="FILE", required=True, help="the settings file of the node"
    )
    form.add_argument("--cluster-id", "-t", metavar="ID", required=True, help="the id of the cluster")
    form.add_argument("--ignore-formatted", "-g", action="store_true", help="succeed if they are already formatted")
    form.add_argument("--release-version", "-r", metavar="RELEASE", help="initial feature levels, as in this release")
    form.add_argument(
        "--feature", "-f", metavar="NAME=LEVEL", action="append", default=[], help="initial level of one feature"
    )
    form.add_argument(
        "--add-scram", "-S", metavar="CREDENTIAL", action="append", default=[], help="initial credential of a user"
    )
    voters = form.add_mutually_exclusive_group()
    voters.add_argument("--standalone", "-s", action="store_true", help="this controller is the only voter (default)")
    voters.add_argument("--no-initial-controllers", "-N", action="store_true", help="this node joins a quorum")
    voters.add_argument("--initial-controllers", "-I", metavar="LIST", help="the voters: id@host:port:directory-id,...")
    return parser


def run(name: str, arguments: Sequence[str]) -> int:
    try:
        args = make_parser(name).parse_args(arguments)
    except Usage as usage:
        print(usage, end="", file=sys.stderr if usage.status else sys.stdout)
        return usage.status
    if args.command == "random-uuid":
        from klamm.kproto.uuids import uuid_text
        from klamm.runtime.entropy import SystemEntropy

        print(uuid_text(SystemEntropy().uuid()))
        return 0
    from klamm.launch.runner import START_ERRORS, error_text

    args.override, args.profile = [], "kafka"
    try:
        return _info(args) if args.command == "info" else _format(args)
    except START_ERRORS as error:
        print(error_text(error), file=sys.stderr)
        return 1


def _format(args: argparse.Namespace) -> int:
    from klamm.cli.format import format_node, load_config
    from klamm.metadata.features import METADATA_VERSION, METADATA_VERSION_LATEST, level_name, metadata_version_of
    from klamm.metadata.scram_arguments import parse_credential
    from klamm.runtime.entropy import SystemEntropy

    config = load_config(args)
    if config.quorum_voters and (args.standalone or args.initial_controllers):
        raise ValueError(
            "You cannot specify controller.quorum.voters and format the node with --initial-controllers or "
            "--standalone."
        )
    for credential in args.add_scram:
        # Reject an invalid credential even if nothing needs formatting.
        parse_credential(credential, SystemEntropy().uuid)
    by_directory = _formatted(config)
    for path, properties in by_directory.items():
        if properties is None:
            continue
        if not args.ignore_formatted:
            raise ValueError(
                f"Log directory {path} is already formatted. Use --ignore-formatted to ignore this directory and "
                "format the others."
            )
        if properties.cluster_id != args.cluster_id:
            raise ValueError(
                f"Invalid cluster.id in: {path}/{FILE}. Expected {args.cluster_id}, but read {properties.cluster_id}"
            )
    if None not in by_directory.values():
        print("All of the log directories are already formatted.")
        return 0
    _, (_, failures) = format_node(args)
    for path, reason in failures:
        raise ValueError(f"Unable to format {path}: {reason}")
    chosen = dict(feature.split("=") for feature in args.feature).get(METADATA_VERSION)
    level = int(chosen or METADATA_VERSION_LATEST)
    if args.release_version is not None:
        level = metadata_version_of(args.release_version)
    metadata_dir = config.metadata_log_dir or config.log_dirs[0]
    for path, properties in by_directory.items():
        if properties is None:
            kind = "metadata" if path == metadata_dir else "data"
            print(f"Formatting {kind} directory {path} with metadata.version {level_name(level)}.")
    return 0


def _info(args: argparse.Namespace) -> int:
    from klamm.cli.format import load_config
    from klamm.kproto.uuids import uuid_text

    by_directory = _formatted(load_config(args))
    print(f"Found log director{'y' if len(by_directory) == 1 else 'ies'}:", *by_directory, sep="\n  ", end="\n\n")
    properties = next((one for one in by_directory.values() if one is not None), None)
    if properties is None:
        print("Found problem:", *(f"{path} is not formatted." for path in by_directory), sep="\n  ", end="\n\n")
        return 1
    fields = [f"cluster.id={properties.cluster_id}"]
    if properties.directory_id is not None:
        fields.append(f"directory.id={uuid_text(properties.directory_id)}")
    print(f"Found metadata: {{{', '.join(fields)}, node.id={properties.node_id}, version=1}}\n")
    return 0


def _formatted(config: BrokerConfig) -> dict[str, MetaProperties | None]:
    """Return each log directory's `meta.properties`, or None for a directory that is not formatted."""
    from klamm.log.disk.disk import RealDisk

    return {path: read(RealDisk(), os.path.join(path, FILE)) for path in config.log_dirs}
