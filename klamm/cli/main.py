"""The `klamm` command. Each subcommand has a module, imported when the command runs."""

from __future__ import annotations

import argparse
import atexit
import codecs
import contextlib
import gc
import importlib
import io
import os
import re
import sys
from collections.abc import Mapping, Sequence
from functools import partial
from types import ModuleType
from typing import Any, Final, NoReturn

from klamm import __version__
from klamm.cli.kafka_tools import TOOLS, run_tool, tool_module, tool_name

GROUPS: Final = {
    "Run a broker": {
        "start": ("start", "run a broker or a cluster"),
        "ready": ("ready", "wait until a broker accepts requests"),
        "format": ("format", "format the data directories of a node"),
        "cluster": ("cluster", "show a cluster's state, restart it, or hand it over to Kafka"),
    },
    "Test an application": {
        "explore": ("explore", "find an application's bugs by injecting one fault at a time"),
        "testcontainers": ("testcontainers", "run unchanged Testcontainers tests on klamm, without Docker"),
        "control": ("control", "reset a test cluster, wait, inject faults, or make time pass"),
        "embed": ("embed", "run a cluster for tests written in another language"),
    },
    "Work with a running klamm or Kafka cluster": {
        "produce": ("commands.produce", "produce the lines of standard input to a topic"),
        "consume": ("commands.consume", "print the records of topics"),
        "copy": ("commands.copy", "send records to another topic, such as dead letters back"),
        "topics": ("commands.topics", "list, create, describe, change and delete topics"),
        "groups": ("commands.groups", "list and delete groups, show their lag, and reset offsets"),
        "schemas": ("commands.schemas", "list, show, register and check schemas"),
        "acls": ("commands.acls", "list, create and delete ACLs"),
        "users": ("commands.users", "list, create, update and delete SCRAM users"),
        "quotas": ("commands.quotas", "list, set and delete quotas"),
    },
    "Inspect traffic, files and servers": {
        "proxy": ("proxy", "show, record and replay Kafka traffic, and inject faults"),
        "log": ("log", "show, check and repair the files of a data directory"),
        "kproto": ("kproto", "convert Kafka messages to and from JSON lines"),
        "compat": ("compat", "compare a server with real Kafka, and print a score card"),
    },
    "Other commands": {
        "completion": ("commands.completion", "print a shell completion script for bash, zsh or fish"),
        "version": ("version", "show the versions of klamm and of its Kafka protocol"),
    },
}
"""The commands under the headings of `klamm --help`."""
COMMANDS: Final = {name: command for group in GROUPS.values() for name, command in group.items()}
"""Maps each command to its module in `klamm.cli` and its help text.

Each module has the functions `add_arguments(parser)` and `run(args)`.
"""
SINGULAR: Final = {name[:-1]: name for name in ("topics", "groups", "schemas", "acls", "users", "quotas")}
"""Maps singular aliases to their commands, so that `klamm topic` runs `klamm topics`.

Redpanda's rpk uses these names.
"""
_SHARED_OPTIONS: Final = {"-b": 1, "--bootstrap-server": 1, "--command-config": 1, "--timeout": 1, "--json": 0}
"""The options that may also come before the command, and how many values each takes."""
_OVERVIEW: Final = """\
A Kafka-compatible broker for development and tests.

Tests start their own broker: use the fixture klamm_cluster in pytest, or
klamm's package for Java, Node or Go.

{commands}

Kafka's tools, with Kafka's options:
{tools}"""
_EPILOG: Final = """\
'klamm start' runs a broker on 127.0.0.1:9092. The other commands use that
address, or -b HOST:PORT, or the variable KLAMM_BOOTSTRAP_SERVER.
See 'klamm COMMAND --help' for the options."""
_OPTION: Final = re.compile(r"(?P<name>--[^=\s]+|-[A-Za-z])=?(?P<value>.*)", re.DOTALL)
_LIKE_LONG_OPTION: Final = re.compile(r"-[a-z][a-z-]{3,}")
"""Matches `-password`, which is read as `-p assword`, so that the password is left over."""
_ESCAPE: Final = "klamm-escape"
_C_LOCALE: Final = ("ascii", "surrogateescape")
"""Stdout's encoding and error handler in the C locale. They pass bytes through, but fail on an accented name."""
_OWN_ESCAPING: Final = ("start", "embed", "cluster", "explore", "compat")
"""The commands that draw on standard output or print only ASCII there. All others get control characters escaped."""


class _Parser(argparse.ArgumentParser):
    """An argument parser that reports invalid arguments in a single line."""

    def __init__(self, formatter_class: Any = argparse.HelpFormatter, **options: Any) -> None:
        # argparse creates a formatter per argument, which imports `shutil` for the terminal size unless given a width.
        super().__init__(formatter_class=partial(formatter_class, width=80), **options)
        self._help_formatter = formatter_class
        self._words: Sequence[str] = ()

    def parse_known_args(self, args: Any = None, namespace: Any = None) -> Any:
        self._words = args or ()
        parsed, rest = super().parse_known_args(args, namespace)
        if unknown := [option for word in rest if (option := _OPTION.match(word))]:
            self._fail(f"unrecognized arguments: {' '.join(option['name'] for option in unknown)}")
        if rest and (joined := next((word for word in self._words if _LIKE_LONG_OPTION.fullmatch(word)), None)):
            self._fail(
                f"too many arguments: {joined[:2]} has taken the rest of its word; a long option needs two dashes"
            )
        return parsed, rest

    def format_help(self) -> str:
        self.formatter_class = self._help_formatter
        return super().format_help()

    def error(self, message: str) -> NoReturn:
        """Exit with a message that does not repeat the value of an unknown option, which can be a password."""
        for word, following in zip(self._words, [*self._words[1:], ""], strict=False):
            option = _OPTION.match(word)
            if option is None or option["name"] in self._option_string_actions:
                continue
            if option["value"]:
                message = message.replace(word, option["name"])
            elif repr(following) in message and not self._is_abbreviation(option["name"]):
                message = f"unrecognized arguments: {option['name']}"
        self._fail(message)

    def _is_abbreviation(self, text: str) -> bool:
        return any(name.startswith(text) for name in self._option_string_actions)

    def _fail(self, message: str) -> NoReturn:
        self.exit(2, f"{self.prog}: error: {' '.join(message.split())}; see '{self.prog} --help'\n")


def parser(only: str | None = None) -> argparse.ArgumentParser:
    """Build the argument parser.

    `only` names the one command whose arguments are added, so that the modules of other commands are not imported.
    """
    top = _Parser(
        prog="klamm",
        usage="klamm [-h] [--version] COMMAND ...",
        description=_overview(),
        epilog=_EPILOG,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    top.add_argument("--version", action="version", version=f"klamm {__version__}")
    # argparse cannot group subcommands, so the description lists them instead.
    commands = top.add_subparsers(
        dest="command", prog="klamm", metavar="COMMAND", required=True, help=argparse.SUPPRESS
    )
    for name in [only] if only in COMMANDS else COMMANDS:
        assert name is not None
        sub = commands.add_parser(name, **_described(COMMANDS[name][1]))
        if name == only:
            command_module(name).add_arguments(sub)
    return top


def _overview() -> str:
    groups = [
        "\n".join([f"{title}:", *(f"  {name:16}{summary}" for name, (_, summary) in group.items())])
        for title, group in GROUPS.items()
    ]
    tools = list(TOOLS)
    rows = ["  " + ", ".join(tools[start : start + 3]) for start in range(0, len(tools), 3)]
    return _OVERVIEW.format(commands="\n\n".join(groups), tools=",\n".join(rows))


def add_subcommands(of: argparse.ArgumentParser, package: str, helps: Mapping[str, str]) -> None:
    """Add a subcommand for each entry of `helps`, which maps the subcommand's name to its help text.

    Each subcommand is a module of `package`. Parsing sets `args.run_subcommand` to the `run` function of the chosen
    module.
    """
    commands = of.add_subparsers(metavar="COMMAND", required=True)
    for name, line in helps.items():
        module = importlib.import_module(f"{package}.{name.replace('-', '_')}")
        sub = commands.add_parser(name, **_described(line))
        sub.set_defaults(run_subcommand=module.run)
        module.add_arguments(sub)


def _described(line: str) -> dict[str, Any]:
    sentence = f"{line[0].upper()}{line[1:]}."
    return {"help": line, "description": sentence, "formatter_class": argparse.RawTextHelpFormatter}


def command_module(name: str) -> ModuleType:
    return importlib.import_module(f"klamm.cli.{COMMANDS[name][0]}")


def _in_order(arguments: Sequence[str]) -> list[str]:
    """Reorder the arguments so that the command and subcommand come before all options, and resolve aliases."""
    words: list[str] = []
    options: list[str] = []
    rest = list(arguments)
    while rest and len(words) < (2 if words and words[0] in (*SINGULAR.values(), "cluster") else 1):
        if rest[0] in _SHARED_OPTIONS:
            size = 1 + _SHARED_OPTIONS[rest[0]]
        elif rest[0].partition("=")[0] in _SHARED_OPTIONS or rest[0].startswith("-b"):
            size = 1
        elif rest[0].startswith("-"):
            break
        else:
            word = rest.pop(0)
            words.append(word if words else SINGULAR.get(word, word))
            continue
        options, rest = options + rest[:size], rest[size:]
    if words in (["topics", "produce"], ["topics", "consume"]):  # as in rpk
        del words[0]
    return [*words, *options, *rest]


def _tool_arguments(name: str, arguments: list[str]) -> list[str]:
    """Translate -b and klamm's environment variables into the options of a Kafka tool that runs as a subcommand."""
    if not arguments or not hasattr(tool_module(name), "OPTIONS"):
        return arguments
    from klamm.cli.connecting import CONFIG_VARIABLE, SERVER_VARIABLE

    arguments = ["--bootstrap-server" if word == "-b" else word for word in arguments]
    for variable, options in (
        (SERVER_VARIABLE, ("--bootstrap-server", "--broker-list")),
        (CONFIG_VARIABLE, ("--command-config", "--producer.config", "--consumer.config")),
    ):
        if os.environ.get(variable) and not any(word.startswith(options) for word in arguments):
            arguments = [options[0], os.environ[variable], *arguments]
    return arguments


def _escape(error: UnicodeError) -> tuple[str, int]:
    """Handle a character that stdout's encoding lacks by writing a JSON escape, so that JSON output stays valid."""
    import json

    assert isinstance(error, UnicodeEncodeError)
    return json.dumps(error.object[error.start : error.end])[1:-1], error.end


def _run(args: argparse.Namespace) -> int:
    command = command_module(args.command)
    if args.command in _OWN_ESCAPING:
        return int(command.run(args))
    from klamm.cli.name_arguments import decode_names
    from klamm.system.plain_text import plain_terminal

    decode_names(args)
    with plain_terminal("stdout"):
        return int(command.run(args))


def _is_missing_tool(program: str, first_argument: str) -> bool:
    """Return whether klamm runs through a link such as `kafka-features.sh`, and gets no command of its own."""
    is_own = first_argument in COMMANDS or first_argument in ("--help", "-h", "--version")
    return os.path.basename(program).startswith("kafka-") and not is_own


def main(argv: Sequence[str] | None = None) -> int:
    """Run a command and return its exit status: 0 for success, 1 for failure, 2 for invalid arguments.

    If invoked through a symlink named after one of Kafka's tools, this runs that tool.
    """
    if sys.platform == "win32":
        from klamm.system.windows import report_closed_output

        report_closed_output()
    if isinstance(sys.stdout, io.TextIOWrapper) and sys.stdout.errors == "strict":
        codecs.register_error(_ESCAPE, _escape)
        sys.stdout.reconfigure(errors=_ESCAPE)
    elif isinstance(sys.stdout, io.TextIOWrapper) and (sys.stdout.encoding, sys.stdout.errors) == _C_LOCALE:
        sys.stdout.reconfigure(encoding="utf-8", errors=sys.stdout.errors)
    if argv is None and (tool := tool_name(sys.argv[0])) is not None:
        return run_tool(tool, sys.argv[1:])
    arguments = _in_order(sys.argv[1:] if argv is None else argv) or ["--help"]
    if (tool := tool_name(arguments[0])) is not None:
        return run_tool(tool, _tool_arguments(tool, arguments[1:]))
    if argv is None and _is_missing_tool(sys.argv[0], arguments[0]):
        print(f"klamm: {os.path.basename(sys.argv[0])} is not among the tools that klamm has", file=sys.stderr)
        return 1
    if argv is None and arguments[0] == "start":
        gc.set_threshold(50_000)  # avoid collections during imports; the node sets its own later
    if argv is None and arguments[0] in COMMANDS and COMMANDS[arguments[0]][0].startswith("commands."):
        # A client command's objects are mostly its modules, and chunks of records that are freed together.
        gc.set_threshold(50_000)
        atexit.register(gc.freeze)  # or Python searches them all for cycles just before the process ends
    try:
        args = parser(arguments[0]).parse_args(arguments)  # this imports the command, which takes a while
        return _run(args)
    except KeyboardInterrupt:
        return 130
    except BrokenPipeError:
        sys.stderr.close()
        with contextlib.suppress(OSError):
            sys.stdout.close()  # otherwise Python would flush it again at exit
        return 1
