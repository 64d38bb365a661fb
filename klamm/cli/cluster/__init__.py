"""`klamm cluster`: the state of a running cluster, klamm or real Kafka, and rolling restarts."""

from __future__ import annotations

import argparse
import importlib
from typing import Final

_COMMANDS: Final = {
    "status": "show the nodes, quorum, partitions and problems of a running cluster",
    "restart": "restart the nodes of a cluster on this machine, one after another",
}


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.epilog = "See 'klamm cluster COMMAND --help' for the options."
    commands = parser.add_subparsers(dest="cluster_command", metavar="COMMAND", required=True)
    for name, line in _COMMANDS.items():
        sub = commands.add_parser(
            name, help=line, description=line[0].upper() + line[1:] + ".", formatter_class=argparse.RawTextHelpFormatter
        )
        importlib.import_module(f"klamm.cli.cluster.{name}").add_arguments(sub)


def run(args: argparse.Namespace) -> int:
    return int(importlib.import_module(f"klamm.cli.cluster.{args.cluster_command}").run(args))
