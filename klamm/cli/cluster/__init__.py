"""`klamm cluster`: status, rolling restart and hand-over of a running cluster. The status also works with Kafka."""

from __future__ import annotations

import argparse
from typing import Final

from klamm.cli.main import add_subcommands

_COMMANDS: Final = {
    "status": "show the nodes, quorum, partitions and problems of a running cluster",
    "restart": "restart the nodes of a cluster on this machine, one after another",
    "hand-over": "move a running cluster from klamm to Apache Kafka, or back",
}


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.epilog = "See 'klamm cluster COMMAND --help' for the options."
    add_subcommands(parser, __name__, _COMMANDS)


def run(args: argparse.Namespace) -> int:
    return int(args.run_subcommand(args))
