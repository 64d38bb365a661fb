"""`klamm format`: formats log directories, like `kafka-storage format`."""

from __future__ import annotations

import argparse
import os
import sys

from klamm.cli.start import add_config_arguments, spec_of
from klamm.kproto.uuids import uuid_bytes
from klamm.launch.plan import plan_cluster
from klamm.launch.runner import START_ERRORS, error_text
from klamm.launch.spec import ClusterSpec
from klamm.log.disk.disk import RealDisk
from klamm.metadata.scram_arguments import parse_credential
from klamm.runtime.entropy import SystemEntropy
from klamm.server.config.broker_config import BrokerConfig
from klamm.server.formatting import Formatted, format_directories, parse_initial_controllers
from klamm.system.privacy import ignoring_new

_EPILOG = """\
Nodes format their directories when they first start. Use this command to choose the cluster id, the voters
or the first users beforehand.

examples:
  klamm format --data-dir data --cluster-id MkU3OEVBNTcwNTJENDM2Qk
  klamm format --config server.properties --release-version 4.1 --feature share.version=1
  klamm format --config server.properties --cluster-id MkU3OEVBNTcwNTJENDM2Qk \\
    --initial-controllers 1@127.0.0.1:9093:JEXY6aqzQY-32P5TStzaFg,2@127.0.0.1:9095:MvDxzVmcRsaTz33bUuRU6A"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.epilog = _EPILOG
    add_config_arguments(parser)
    parser.add_argument("--cluster-id", metavar="ID", help="cluster id (default: a new one)")
    voters = parser.add_mutually_exclusive_group()
    voters.add_argument(
        "--standalone", action="store_true", help="this controller is the only voter of the quorum (default)"
    )
    voters.add_argument(
        "--initial-controllers",
        metavar="LIST",
        help="initial voters of the quorum: id@host:port:directory-id, separated by commas",
    )
    voters.add_argument(
        "--no-initial-controllers",
        action="store_true",
        help="this node is not an initial voter, and joins an existing quorum",
    )
    parser.add_argument(
        "--add-scram",
        metavar="CREDENTIAL",
        action="append",
        default=[],
        help="initial credential of a user: SCRAM-SHA-256=[name=alice,password=secret]; can be repeated",
    )
    parser.add_argument(
        "--ignore-formatted", action="store_true", help="succeed if the directories are already formatted"
    )


def run(args: argparse.Namespace) -> int:
    try:
        return _format(args)
    except START_ERRORS as error:
        print(f"klamm: {error_text(error)}", file=sys.stderr)
        return 1


def _format(args: argparse.Namespace) -> int:
    if args.cluster_id is not None:
        uuid_bytes(args.cluster_id)
    config, (storage, failures) = format_node(args)
    directories = ", ".join(config.log_dirs)
    for path, reason in failures:
        print(f"klamm: cannot format {path}: {reason}", file=sys.stderr)
        return 1
    if not storage.was_formatted:
        print(f"{directories}: already formatted for cluster {storage.cluster_id}")
        return 0 if args.ignore_formatted else 1
    print(f"{directories}: formatted for node {storage.node_id} of cluster {storage.cluster_id}")
    return 0


def load_config(args: argparse.Namespace) -> BrokerConfig:
    """Return the config that `klamm start` would use with these arguments. Raises one of START_ERRORS."""
    without_listening = ClusterSpec(allow=["public-passwords"])
    return plan_cluster(spec_of(args, without_listening), os.environ).nodes[0].config()


def format_node(args: argparse.Namespace) -> tuple[BrokerConfig, Formatted]:
    """Format a node's log directories as the command line specifies. Raises one of START_ERRORS."""
    config = load_config(args)
    voters = None
    if args.standalone and not config.is_controller:
        raise ValueError("--standalone requires a controller: process.roles has only broker")
    if config.quorum_voters.keys() - {config.node_id} and args.standalone:
        raise ValueError("--standalone contradicts controller.quorum.voters, which names other voters")
    if config.quorum_voters and args.initial_controllers:
        raise ValueError("--initial-controllers cannot be combined with controller.quorum.voters: remove one of them")
    if args.initial_controllers:
        voters = parse_initial_controllers(args.initial_controllers, config.listeners.controller_names[0])
        if config.is_controller and voters.voter(config.node_id) is None:
            raise ValueError(f"node {config.node_id} is a controller: add it to --initial-controllers")
    with ignoring_new(config.log_dirs):
        return config, format_directories(
            config,
            RealDisk(),
            cluster_id=args.cluster_id or config.cluster_id,
            is_standalone=config.is_controller and not args.no_initial_controllers,
            initial_voters=voters,
            feature_levels=spec_of(args, ClusterSpec()).feature_levels(),
            more_records=tuple(parse_credential(text, SystemEntropy().uuid) for text in args.add_scram),
        )
