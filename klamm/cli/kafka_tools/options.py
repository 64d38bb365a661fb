"""Option parsing and connecting for Kafka's tools, with the behavior of Kafka's own option parser.

Unlike in klamm's commands, invalid arguments give exit status 1, options cannot be abbreviated, and extra positional
arguments are ignored.
"""

from __future__ import annotations

import argparse
import re
import sys
import time
from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final, NoReturn

from klamm.cli.client_access import access_from, read_settings
from klamm.cli.connecting import PAUSE_S, open_client, parse_bootstrap, report
from klamm.cli.name_arguments import decode_names
from klamm.client.blocking import Client, Refused, Unreachable
from klamm.kproto import errors
from klamm.kproto.release import KAFKA_VERSION

if TYPE_CHECKING:
    from klamm.cli.client_access import ClientSecurity

_API_TIMEOUT_MS: Final = 60_000
"""How long the tools wait for a broker that is still starting. The value is Kafka's default.api.timeout.ms."""


class ToolError(ValueError):
    """An error that makes the tool print the message and exit with status 1."""


class InvalidArgument(ToolError):
    """An invalid option or client setting."""


class _Once(argparse.Action):
    """An argparse action that rejects a repeated option, instead of silently using the last value."""

    def __call__(
        self, parser: argparse.ArgumentParser, namespace: argparse.Namespace, values: Any, option: str | None = None
    ) -> None:
        seen = namespace.__dict__.setdefault("given_once", set())
        if self.dest in seen:
            parser.error(f"Found multiple arguments for option {self.dest}, but you asked for only one")
        seen.add(self.dest)
        setattr(namespace, self.dest, values)


class ToolParser(argparse.ArgumentParser):
    """The argument parser of a Kafka tool. `options` maps each option name to its placeholder and help text.

    The placeholder is None for a flag, `[X]` for an optional value, and `X...` for a repeatable option.
    """

    def __init__(self, name: str, text: str, options: Mapping[str, tuple[str | None, str]]) -> None:
        super().__init__(prog=name, description=text, allow_abbrev=False, add_help=False, usage="%(prog)s OPTION...")
        self.color = False  # Python 3.14 colours the help, but a tool's escape sequences would be shown as text
        for option, (placeholder, help_text) in options.items():
            if placeholder is None:
                self.add_argument(f"--{option}", action="store_true", help=help_text)
            elif placeholder.startswith("["):
                self.add_argument(f"--{option}", nargs="?", const="", metavar=placeholder[1:-1], help=help_text)
            elif placeholder.endswith("..."):
                self.add_argument(f"--{option}", action="append", default=[], metavar=placeholder[:-3], help=help_text)
            else:
                self.add_argument(f"--{option}", action=_Once, metavar=placeholder, help=help_text)
        self.add_argument("--version", action="version", version=KAFKA_VERSION, help="print the version")
        self.add_argument("--help", action="store_true", help="print this text")

    def parse(self, arguments: Sequence[str]) -> argparse.Namespace:
        """Parse the arguments. Exits with status 1 if they are invalid."""
        args, rest = self.parse_known_args(arguments)
        if unknown := next((word for word in rest if word.startswith("-")), None):
            self.error(f"{unknown.lstrip('-').partition('=')[0]} is not a recognized option")
        if args.help or not arguments:
            self.error(self.description or "")
        decode_names(args)
        return args

    def require(self, args: argparse.Namespace, *options: str) -> None:
        for option in options:
            if not is_given(args, option):
                self.error(f'Missing required argument "[{option}]"')

    def exclude(self, args: argparse.Namespace, option: str, others: Iterable[str]) -> None:
        """Exit with an error if `option` is combined with one of `others`."""
        if not is_given(args, option):
            return
        for other in sorted(others):
            if other != option and is_given(args, other):
                self.error(f'Option "[{option}]" can\'t be used with option "[{other}]"')

    @staticmethod
    def warn_of_old_name(old: str, new: str, verb: str = "is") -> None:
        """Print Kafka's notice about a deprecated option. Kafka's tools print it to standard output."""
        print(
            f"Option --{old} {verb} deprecated and will be removed in a future version. Use --{new} instead.",
            flush=True,
        )

    def error(self, message: str) -> NoReturn:
        message = re.sub("^argument --(.*): expected one argument$", r"Option \1 requires an argument", message)
        print(message, file=sys.stderr)
        self.print_help(sys.stderr)
        sys.exit(1)


def is_given(args: argparse.Namespace, option: str) -> bool:
    return getattr(args, option.replace("-", "_")) not in (None, False, [])


def integer(text: str, option: str, bits: int = 64) -> int:
    """Parse an option's value as a signed integer of at most `bits` bits. Raises ToolError."""
    if not re.fullmatch("[-+]?[0-9]{1,19}", text) or int(text).bit_length() >= bits:
        raise ToolError(f"Cannot parse argument '{text}' of option {option}")
    return int(text)


def exception_name(code: int) -> str:
    """Return the Java class that Kafka's tools print for an error code."""
    words = "GROUP_NOT_EMPTY" if code == errors.NON_EMPTY_GROUP else errors.name_of(code)
    words = words.removesuffix("_FAILED").removesuffix("_EXCEPTION")
    return f"org.apache.kafka.common.errors.{words.title().replace('_', '')}Exception"


def principal(text: str) -> str:
    """Check that the principal has the form `Type:name`, and return it. Raises ToolError."""
    if ":" not in text:
        raise ToolError(f"expected a string in format principalType:principalName but got {text}")
    return text.strip()


def topic_pattern(text: str) -> re.Pattern[str]:
    """Compile a topic regex. As in Kafka, commas separate alternatives and quotes are ignored. Raises ToolError."""
    try:
        return re.compile(text.replace(" ", "").strip("\"'").replace(",", "|"))
    except re.error:
        raise ToolError(f"{text} is an invalid regex.") from None


_IGNORED_SETTINGS: Final = frozenset(
    {
        "allow.auto.create.topics", "exclude.internal.topics", "group.instance.id", "interceptor.classes",
        "partition.assignment.strategy", "transactional.id",
    }
)  # fmt: skip
CONNECTION_OPTIONS: Final[Mapping[str, tuple[str | None, str]]] = {
    "bootstrap-server": ("HOST:PORT", "one or more brokers, separated by commas"),
    "command-config": ("FILE", "a properties file with client settings"),
}


def connect(
    name: str, bootstrap: str | None, config_file: str | None = None, overrides: Mapping[str, str] = {}
) -> Client:
    """Connect to the cluster, retrying while the broker is still starting. Raises ToolError.

    `overrides` are client settings that take precedence over those in the file.
    """
    if not bootstrap:
        raise InvalidArgument("--bootstrap-server must be specified")
    try:
        servers = parse_bootstrap(re.sub(r"(^|,)\s*:(?=\d+\s*(,|$))", r"\1localhost:", bootstrap))  # as in Java
    except ValueError:
        raise InvalidArgument(f"Invalid url in bootstrap.servers: {bootstrap}") from None
    settings = {**_read(config_file), **overrides}
    access = _access(settings, config_file)
    timeout_s = _milliseconds(settings, "default.api.timeout.ms", _API_TIMEOUT_MS) / 1000
    deadline = time.monotonic() + timeout_s
    is_reported = False
    while True:
        try:
            request_s = _milliseconds(settings, "request.timeout.ms", 30_000) / 1000
            client = open_client(servers, access, request_s, settings.get("client.id", name))
            client.on_warning = report
            return client
        except Refused as error:
            raise ToolError(str(error)) from None
        except Unreachable as error:
            if error.is_final:
                raise InvalidArgument(f"No resolvable bootstrap urls given in bootstrap.servers: {error}") from None
            if time.monotonic() >= deadline:
                raise ToolError(f"Timed out waiting for a node assignment: {error}") from None
            if not is_reported:
                print(f"{name}: waiting up to {timeout_s:g} s for a broker: {error}", file=sys.stderr, flush=True)
                is_reported = True
        time.sleep(PAUSE_S)


def client_access(config_file: str | None) -> ClientSecurity:
    """Load the TLS and SASL settings from a client properties file. Raises ToolError."""
    return _access(_read(config_file), config_file)


def _access(settings: Mapping[str, str], config_file: str | None) -> ClientSecurity:
    try:
        return access_from(settings)
    except ValueError as error:
        raise InvalidArgument(f"{config_file}: {error}") from None


def client_properties(entries: Sequence[str], file: str | None) -> dict[str, str]:
    """Return a console tool's client settings, and warn of ignored ones that would change the result."""
    settings = {name: value.strip() for name, value in properties(entries, file).items()}
    for name in sorted(settings.keys() & _IGNORED_SETTINGS):
        print(f"klamm ignores the client setting {name}", file=sys.stderr)
    return settings


def properties(entries: Sequence[str], file: str | None = None) -> dict[str, str]:
    """Read the properties in `file`, and override them with the `key=value` entries. Raises ToolError.

    Values keep their whitespace, because a separator can be a tab.
    """
    settings = {}
    if file is not None:
        from klamm.launch.settings_sources import read_properties

        try:
            settings = {each.name: each.value for each in read_properties(file)}
        except (OSError, ValueError) as error:
            raise InvalidArgument(str(error)) from None
    for entry in entries:
        key, equals, value = entry.partition("=")
        if not equals or not key.strip():
            raise ToolError(f"Invalid property {entry!r}: it must have the form key=value")
        settings[key.strip()] = value
    return settings


def _read(path: str | None) -> dict[str, str]:
    """Read a properties file, or return {} if `path` is None. Raises InvalidArgument."""
    try:
        return read_settings(path)
    except (OSError, ValueError) as error:
        raise InvalidArgument(str(error)) from None


def _milliseconds(settings: Mapping[str, str], name: str, default: int) -> int:
    text = settings.get(name, str(default))
    if not text.isdecimal():
        raise InvalidArgument(f"Invalid value {text} for configuration {name}: Not a number of type INT")
    return int(text)
