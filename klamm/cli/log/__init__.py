"""`klamm log dump|verify|repair`: shows, checks and repairs the files of a data directory."""

from __future__ import annotations

import argparse
from typing import Final

from klamm.cli.main import add_subcommands

_COMMANDS: Final = {
    "dump": "show the content of segments, indexes, snapshots and checkpoints, and decode internal topics",
    "verify": "check a data directory or a partition, and show how a broker would recover from each problem",
    "repair": "repair a data directory or a partition; damaged data is moved to other files, never deleted",
}


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.epilog = "See 'klamm log COMMAND --help' for the options, and docs/guides/log-tools.md for examples."
    add_subcommands(parser, __name__, _COMMANDS)


def run(args: argparse.Namespace) -> int:
    return int(args.run_subcommand(args))
