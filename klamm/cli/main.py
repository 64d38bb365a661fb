"""The `klamm` command. Each subcommand has a module, imported when the command runs."""

from __future__ import annotations

import argparse
import codecs
import importlib
import io
import sys
from collections.abc import Sequence
from typing import Final

from klamm import __version__
from klamm.cli.kafka_tools import run_tool, tool_name

COMMANDS: Final = {
    "start": ("start", "run a broker or a cluster"),
    "format": ("format", "format the data directories of a node"),
    "ready": ("ready", "wait until a broker accepts requests"),
    "topics": ("commands.topics", "list, create, describe and delete topics"),
    "cluster": ("cluster", "show the state of a running cluster, or restart its nodes"),
    "log": ("log", "show, check and repair the files of a data directory"),
    "compat": ("compat", "compare a server with real Kafka, and print a score card"),
    "proxy": ("proxy", "show, record and replay Kafka traffic, and inject faults"),
    "kproto": ("kproto", "convert Kafka messages to and from JSON lines"),
    "version": ("version", "show the versions of klamm and of its Kafka protocol"),
}
"""Command -> (module of `klamm.cli`, its help text). Each module has `add_arguments(parser)` and `run(args)`."""
_ESCAPE: Final = "klamm-escape"


def parser(only: str | None = None) -> argparse.ArgumentParser:
    """The parser of the command line. `only`: the command whose arguments are needed; others are not imported."""
    top = argparse.ArgumentParser(
        prog="klamm",
        description="A Kafka-compatible server for any Kafka client.",
        epilog="See 'klamm COMMAND --help' for the options. 'klamm start' runs a broker on 127.0.0.1:9092.",
    )
    top.add_argument("--version", action="version", version=f"klamm {__version__}")
    commands = top.add_subparsers(dest="command", metavar="COMMAND", required=True)
    for name, (module, line) in COMMANDS.items():
        sub = commands.add_parser(
            name, help=line, description=line[0].upper() + line[1:] + ".", formatter_class=argparse.RawTextHelpFormatter
        )
        if name == only:
            importlib.import_module(f"klamm.cli.{module}").add_arguments(sub)
    return top


def _escape(error: UnicodeError) -> tuple[str, int]:
    """Letters of records and paths that the output's encoding lacks become escapes, which are also valid in JSON."""
    import json

    assert isinstance(error, UnicodeEncodeError)
    return json.dumps(error.object[error.start : error.end])[1:-1], error.end


def main(argv: Sequence[str] | None = None) -> int:
    """Run a command. Returns its exit status: 0 success, 1 failure, 2 invalid arguments.

    A link to this command with the name of one of Kafka's tools runs that tool.
    """
    if isinstance(sys.stdout, io.TextIOWrapper) and sys.stdout.errors == "strict":
        codecs.register_error(_ESCAPE, _escape)
        sys.stdout.reconfigure(errors=_ESCAPE)
    if argv is None and (tool := tool_name(sys.argv[0])) is not None:
        return run_tool(tool, sys.argv[1:])
    arguments = list(sys.argv[1:] if argv is None else argv)
    chosen = next((a for a in arguments if not a.startswith("-")), None)
    args = parser(chosen).parse_args(arguments)
    module = importlib.import_module(f"klamm.cli.{COMMANDS[args.command][0]}")
    try:
        return int(module.run(args))
    except KeyboardInterrupt:
        return 130
    except BrokenPipeError:
        sys.stderr.close()
        return 1
