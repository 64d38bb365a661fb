"""Helpers shared by the commands in this package: subcommands, argument types and table output."""

from __future__ import annotations

import argparse
import json
import os
import re
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any, Final

from klamm.cli.connecting import add_server_argument, duration_with_unit_ms, report, run_connected, seconds
from klamm.client.blocking import Client, ConnectionFailed
from klamm.client.offsets import Position
from klamm.client.operation import Denied
from klamm.client.positions import parse_time
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.system.humanize import table_lines
from klamm.system.plain_text import plain

if TYPE_CHECKING:
    Command = Callable[[Client, argparse.Namespace], int | None]

Row = dict[str, Any]

EXIT_STATUS: Final = "exit status: 0 done, 1 refused or incomplete, 2 invalid arguments or no broker responds"
POSITIONS: Final = (
    "start, end, an offset, a time (2026-12-24T18:00Z, or @ and ms since 1970), or an age (30s, 1h30m, 7d)"
)
DRY_RUN: Final = "this is a dry run: nothing is changed"
REGISTRY_VARIABLE: Final = "KLAMM_REGISTRY"
AUTO_REGISTRY: Final = "auto"
_NEGATIVE_VALUE: Final = re.compile(r"-\.?\d")
"""The start of a value such as -1h. Before Python 3.14, argparse takes it for an option unless it is a plain number."""


def add_command(parser: argparse.ArgumentParser, function: Command, json_help: str = "print JSON") -> None:
    """Add the connection options to `parser`, and register `function` to be called with a connected client."""
    parser.set_defaults(function=function)
    parser._negative_number_matcher = _NEGATIVE_VALUE
    add_server_argument(parser)
    parser.add_argument("--json", action="store_true", help=json_help)
    parser.add_argument(
        "--timeout", type=seconds, default=30.0, metavar="SECONDS", help="how long to wait for a response (default: 30)"
    )


def add_registry_argument(parser: argparse.ArgumentParser, effect: str) -> None:
    text = f"{effect} with this Schema Registry; auto is the broker's (default: ${REGISTRY_VARIABLE})"
    parser.add_argument("-r", "--registry", metavar="URL", help=text)


def separator(text: str) -> bytes:
    r"""Parse a separator argument. `\t` stands for a tab, which is hard to type in a shell."""
    return os.fsencode(not_empty(text).replace("\\t", "\t"))


def add_include_argument(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "-I", "--proto-path", "--proto_path", action="append", type=not_empty, metavar="FOLDER",
        help="where to look for referenced schemas, before the file's folder, the working directory and the registry; "
        "can be repeated",
    )  # fmt: skip


def registry_url(args: argparse.Namespace) -> str:
    """Return the Schema Registry URL, `auto`, or "" for none. `--registry ""` overrides the environment variable."""
    return (os.environ.get(REGISTRY_VARIABLE, "") if args.registry is None else str(args.registry)).strip()


def subcommands(parser: argparse.ArgumentParser, examples: str) -> Callable[..., argparse.ArgumentParser]:
    """Set up subcommands, and return a function `add(names, function, help)` that adds one subcommand.

    `names` is a string with the subcommand's name and its aliases, separated by spaces.
    """
    parser.epilog = f"{EXIT_STATUS}\n\nexamples:\n{examples}"
    commands = parser.add_subparsers(metavar="COMMAND", required=True)

    def add(names: str, function: Command, text: str) -> argparse.ArgumentParser:
        name, *aliases = names.split()
        sub = commands.add_parser(name, aliases=aliases, help=text, description=f"{text[0].upper()}{text[1:]}.")
        add_command(sub, function)
        return sub

    return add


def run(args: argparse.Namespace) -> int:
    try:
        return run_connected(args, args.function)
    except MemoryError as error:
        return report(str(error) or "not enough memory", 2)


def for_each(names: Iterable[str], action: Callable[[str], Row]) -> tuple[list[Row], int]:
    """Call `action` for each name, and print any KafkaError that it raises.

    Returns the results of the calls that succeeded, and the exit status.
    """
    rows, status = [], 0
    for name in dict.fromkeys(names):
        try:
            rows.append(action(name))
        except ConnectionFailed:
            raise
        except KafkaError as error:
            is_named = isinstance(error, Denied) and error.name == name
            status = report(f"{name}: {KafkaError(error.code, error.message) if is_named else error}")
    return rows, status


@contextmanager
def changing_partitions(count: int) -> Iterator[None]:
    """Warn if a change of `count` partitions fails, because a broker applies it to each partition separately."""
    try:
        yield
    except KafkaError as error:
        if count > 1 and error.code != errors.NON_EMPTY_GROUP:  # that error refuses the whole request
            report("the change has failed in at least one partition, and may have been made in the others")
        raise


# -- arguments


def not_empty(text: str) -> str:
    if not text:
        raise argparse.ArgumentTypeError("must not be empty")
    return text


def count(text: str) -> int:
    if not re.fullmatch("[0-9]{1,10}", text) or not 0 < int(text) < 1 << 31:
        raise argparse.ArgumentTypeError(f"must be a number from 1, not {text!r}")
    return int(text)


def partition_numbers(text: str) -> list[int]:
    if not re.fullmatch("[0-9]{1,9}(,[0-9]{1,9})*", text):
        raise argparse.ArgumentTypeError(f"must be numbers of partitions, such as 0 or 0,2, not {text!r}")
    return [int(number) for number in text.split(",")]


def topic_and_partitions(text: str) -> tuple[str, list[int]]:
    """Parse `orders` or `orders:0,2`."""
    name, colon, numbers = text.partition(":")
    return name, partition_numbers(numbers) if colon else []


def setting(text: str) -> tuple[str, str]:
    key, equals, value = text.partition("=")
    if not equals or not key.strip():
        raise argparse.ArgumentTypeError(f"must have the form KEY=VALUE, not {text!r}")
    return key.strip(), value.strip()


def position(text: str) -> Position:
    """Parse one of the forms in `POSITIONS`, or a shift such as -10. A time without a zone is in UTC."""
    if text in ("start", "earliest", "beginning"):
        return Position("earliest")
    if text in ("end", "latest"):
        return Position("latest")
    if number := re.fullmatch("([-+@]?)([0-9]{1,18})", text):
        if number[1] == "@":
            return Position("time", int(number[2]))
        return Position("shift" if number[1] else "offset", int(text))
    age_ms = duration_with_unit_ms(text.removeprefix("-"))  # -1h is another way to write "an hour ago"
    if age_ms is not None:
        return Position("time", now_ms() - age_ms)
    try:
        return Position("time", parse_time(text))
    except (ValueError, OverflowError):
        raise argparse.ArgumentTypeError(f"must be {POSITIONS}, not {text!r}") from None


def now_ms() -> int:
    return time.time_ns() // 1_000_000


# -- output


def show(args: argparse.Namespace, rows: Sequence[Row], line: str | None = None) -> None:
    """Print the rows.

    With --json, they are printed as JSON. Otherwise each row is formatted with the format string `line`, or the rows
    are printed as a table if `line` is None.
    """
    if args.json:
        print(json.dumps(rows, indent=1))
    elif line is None:
        print_table(rows)
    else:
        for row in rows:
            print(plain(line.format_map(row)))


def print_table(rows: Sequence[Mapping[str, Any]], indent: str = "") -> None:
    """Print the rows as a table with their keys as column titles. Prints nothing if there are no rows."""
    if not rows:
        return
    lines = [[key.replace("_", " ") for key in rows[0]], *([_cell(value) for value in row.values()] for row in rows)]
    for line in table_lines(lines):
        print(indent + line)


def _cell(value: Any) -> str:
    if isinstance(value, list):
        return ",".join(map(_cell, value))
    return "-" if value is None or value == "" else plain(str(value))
