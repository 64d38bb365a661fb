"""Connection options, connecting and error reporting for the commands that talk to a running cluster."""

from __future__ import annotations

import argparse
import os
import re
import sys
import time
from collections.abc import Callable, Iterable
from typing import Final

from klamm.cli.client_access import ClientSecurity, access_from, command_settings
from klamm.client.blocking import Client, ConnectionFailed, Unreachable, failure_text
from klamm.findings import Finding, Kind, Refusal
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.system.addresses import Address, address_text, parse_address
from klamm.system.plain_text import plain

DEFAULT_SERVER: Final = "127.0.0.1:9092"
SERVER_VARIABLE: Final = "KLAMM_BOOTSTRAP_SERVER"
CONFIG_VARIABLE: Final = "KLAMM_COMMAND_CONFIG"
PAUSE_S: Final = 0.1
_SECONDS_MAX: Final = 1_000_000
_DURATION_MAX_MS: Final = 10**17
"""Far beyond 1970, but a time that is this long ago still fits into a request."""


def add_server_argument(parser: argparse.ArgumentParser) -> None:
    """Add the options of all commands that talk to a running cluster."""
    parser.add_argument(
        "-b",
        "--bootstrap-server",
        metavar="HOST:PORT",
        default=os.environ.get(SERVER_VARIABLE) or None,
        help="one or more brokers, separated by commas\n"
        f"(default: ${SERVER_VARIABLE}, those in --command-config, or {DEFAULT_SERVER})",
    )
    parser.add_argument(
        "--command-config",
        metavar="FILE",
        default=os.environ.get(CONFIG_VARIABLE) or None,
        help=f"properties file of a Kafka client or kcat, for TLS and SASL (default: ${CONFIG_VARIABLE})",
    )


def named_servers(args: argparse.Namespace) -> str | None:
    """Return the brokers that -b, its variable or --command-config names. Raises ConfigError or OSError."""
    if args.bootstrap_server is not None:
        return str(args.bootstrap_server)
    settings = command_settings(args)
    listed = settings.get("bootstrap.servers") or settings.get("metadata.broker.list")
    return re.sub(r"\w+://", "", listed) if listed else None  # clients accept a protocol before each address


def servers_of(args: argparse.Namespace) -> list[Address]:
    """Return the brokers to connect to. Raises ValueError or OSError."""
    named = named_servers(args)
    return parse_bootstrap(DEFAULT_SERVER if named is None else named)


def access_of(args: argparse.Namespace) -> ClientSecurity:
    """Load the TLS and SASL settings from --command-config. Raises ConfigError or OSError."""
    return access_from(command_settings(args))


def seconds(text: str) -> float:
    """Parse a number of seconds, or a duration such as 1m30s. Raises argparse.ArgumentTypeError."""
    try:
        value = float(text)
    except ValueError:
        duration_ms = duration_with_unit_ms(text)
        value = -1.0 if duration_ms is None else duration_ms / 1000
    if not 0 <= value <= _SECONDS_MAX:
        expected = f"a number of seconds from 0 to {_SECONDS_MAX}, or a duration such as 1m30s"
        raise argparse.ArgumentTypeError(f"must be {expected}, not {text!r}")
    return value


def duration_with_unit_ms(text: str) -> int | None:
    """Parse a duration such as 1h30m, or return None. Upper case is refused, because 1M could be meant as a month."""
    if not (text.islower() and text[-1].isalpha()):
        return None
    from klamm.system.durations import parse_duration_ms  # imports `decimal`, which most commands do not need

    return parse_duration_ms(text, max_ms=_DURATION_MAX_MS)


def parse_bootstrap(text: str) -> list[Address]:
    """Parse a comma-separated list of `host:port` entries. Raises ValueError."""
    addresses = []
    for entry in text.split(","):
        address = parse_address(entry.strip())
        if address is None or not 0 < address.port <= 65535:
            raise ValueError(f"--bootstrap-server must be a list of host:port, not {entry!r}")
        addresses.append(address)
    return addresses


def open_client(
    servers: Iterable[Address], access: ClientSecurity, timeout_s: float, client_id: str = "klamm"
) -> Client:
    """Connect to the first server that responds. Raises Unreachable if none does."""
    addresses = [address_text(*server) for server in servers]
    return Client(addresses, time, timeout_s=timeout_s, client_id=client_id, tls=access.tls, login=access.login)


def run_connected(args: argparse.Namespace, command: Callable[[Client, argparse.Namespace], int | None]) -> int:
    """Connect to the cluster, run `command` and return its exit status. Errors are printed as a single line.

    A reading command, which is one that has `--allow incomplete`, fails after it has printed an incomplete result.
    """

    def connected() -> int:
        with open_client(servers_of(args), access_of(args), args.timeout) as client:
            client.on_warning = report
            status = command(client, args) or 0
        if not status and client.is_incomplete and Kind.INCOMPLETE in getattr(args, "possible_kinds", ()):
            print(end="", flush=True)  # the result comes before the last line about it
            args.allow.enforce([Finding(Kind.INCOMPLETE, "the result is incomplete")])
        return status

    return run_reporting(connected)


def run_reporting(command: Callable[[], int]) -> int:
    """Run `command` and return its exit status. Errors are printed as a single line."""
    try:
        status = command()
        print(end="", flush=True)  # flush now, to notice a closed pipe or a full disk
        return status
    except BrokenPipeError:
        raise  # the reader has closed the pipe, like `| head`
    except Unreachable as error:
        return report(f"no broker responds: {error}", 2)
    except ConnectionFailed as error:
        return report(failure_text(error), 2)
    except (KafkaError, ProtocolError) as error:
        return report(error, 1)
    except OSError as error:
        return report(f"{error.filename}: {error.strerror}" if error.filename else error, 2)
    except Refusal as refusal:
        for line in str(refusal).split("\n"):
            report(line)
        return 1
    except ValueError as error:
        return report(error, 2)


def report(error: object, status: int = 1) -> int:
    """Print an error to stderr and return `status`."""
    print(f"klamm: {plain(str(error))}", file=sys.stderr)
    return status
