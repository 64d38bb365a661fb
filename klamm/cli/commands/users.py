"""`klamm users`: list, create, update and delete SCRAM users."""

from __future__ import annotations

import argparse
import getpass
import os
import sys

from klamm.cli.commands.parts import Row, count, for_each, show, subcommands
from klamm.cli.commands.parts import run as run
from klamm.cli.record_streams import input_chunks, split_lines
from klamm.client.blocking import Client
from klamm.client.users import ITERATIONS_MAX, ITERATIONS_MIN, MECHANISMS, delete_password, list_users, set_password
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.system.text_files import AS_LATIN_1, FILE_BYTES_MAX, EncodingError, as_utf8, decode_text

_EXAMPLES = """\
  klamm users create carol --password carol-secret
  klamm users update carol < password.txt
  klamm users list
  klamm users delete carol"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add = subcommands(parser, _EXAMPLES)
    add("list ls", _list, "list the users and their SCRAM mechanisms")
    create = add("create", _create, "create a user")
    update = add("update", _update, "change the password of a user")
    for sub, default in ((create, "both"), (update, "the user's current mechanisms")):
        sub.add_argument("user", metavar="USER", help="name of the user")
        sub.add_argument("-p", "--password", help="the password (default: prompt, or read a line from standard input)")
        sub.add_argument("--mechanism", type=str.upper, choices=MECHANISMS, help=f"(default: {default})")
        sub.add_argument(
            "--iterations", type=count, default=ITERATIONS_MIN, metavar="N", help=f"(default: {ITERATIONS_MIN})"
        )
    add("delete", _delete, "delete users").add_argument("users", metavar="USER", nargs="+", help="name of a user")


def _list(client: Client, args: argparse.Namespace) -> None:
    show(args, [{"user": user, "mechanisms": list(known)} for user, known in client.run(list_users()).items()])


def _create(client: Client, args: argparse.Namespace) -> None:
    if client.run(list_users([args.user])):
        raise KafkaError(errors.DUPLICATE_RESOURCE, f"user {args.user} exists: `klamm users update` sets a password")
    _set_password(client, args, list(MECHANISMS), "{user}: created")


def _update(client: Client, args: argparse.Namespace) -> None:
    _set_password(client, args, _mechanisms(client, args.user), "{user}: updated")


def _set_password(client: Client, args: argparse.Namespace, default: list[str], line: str) -> None:
    if not ITERATIONS_MIN <= args.iterations <= ITERATIONS_MAX:
        raise ValueError(f"--iterations must be from {ITERATIONS_MIN} to {ITERATIONS_MAX}")
    password = _read_password() if args.password is None else os.fsencode(args.password)
    if not password:
        raise ValueError("the password is empty: give it with --password or on the standard input")
    mechanisms = [args.mechanism] if args.mechanism else default
    for mechanism in mechanisms:
        client.run(set_password(args.user, mechanism, password, os.urandom(24), args.iterations))
    show(args, [{"user": args.user, "mechanisms": mechanisms}], line)


def _read_password() -> bytes:
    if sys.stdin is None:
        return b""
    if not sys.stdin.isatty():
        return _first_input_line()
    try:
        return os.fsencode(getpass.getpass())
    except EOFError:
        return b""


def _first_input_line() -> bytes:
    """Return the first line of the standard input in UTF-8, which is what a client sends when it logs in."""
    try:
        lines = next(split_lines(as_utf8(input_chunks()), bytes_max=FILE_BYTES_MAX), [b""])
    except EncodingError:  # its message would show a byte of the password
        raise ValueError("the password is not valid UTF-16 or UTF-32: save it with the encoding UTF-8") from None
    return decode_text(lines[0], errors=AS_LATIN_1).rstrip("\r").encode()


def _delete(client: Client, args: argparse.Namespace) -> int:
    def delete(user: str) -> Row:
        for mechanism in _mechanisms(client, user):
            client.run(delete_password(user, mechanism))
        return {"user": user}

    rows, status = for_each(args.users, delete)
    show(args, rows, "{user}: deleted")
    return status


def _mechanisms(client: Client, user: str) -> list[str]:
    if known := client.run(list_users([user])).get(user):
        return list(known)
    raise KafkaError(errors.RESOURCE_NOT_FOUND, f"user {user} does not exist")
