"""`klamm log dump|verify|repair`: shows, checks and repairs the files of a data directory."""

from __future__ import annotations

import argparse
import importlib
from typing import Final

_COMMANDS: Final = {
    "dump": "show the content of segments, indexes, snapshots and checkpoints, and decode internal topics",
    "verify": "check a data directory or a partition, and show how a broker would recover from each problem",
    "repair": "repair a data directory or a partition; damaged data is moved to other files, never deleted",
}


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.epilog = "See 'klamm log COMMAND --help' for the options, and docs/log-tools.md for examples."
    commands = parser.add_subparsers(dest="log_command", metavar="COMMAND", required=True)
    for name, line in _COMMANDS.items():
        sub = commands.add_parser(
            name, help=line, description=line[0].upper() + line[1:] + ".", formatter_class=argparse.RawTextHelpFormatter
        )
        importlib.import_module(f"klamm.cli.log.{name}").add_arguments(sub)


def run(args: argparse.Namespace) -> int:
    return int(importlib.import_module(f"klamm.cli.log.{args.log_command}").run(args))
