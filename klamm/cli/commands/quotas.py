"""`klamm quotas`: list, set and delete the quotas of users, client ids and IP addresses."""

from __future__ import annotations

import argparse
import math
from collections.abc import Iterable, Mapping

from klamm.cli.commands.parts import run as run
from klamm.cli.commands.parts import setting, show, subcommands
from klamm.client.blocking import Client
from klamm.client.quotas import CLIENT_QUOTAS, ENTITY_TYPES, IP_QUOTAS, Entity, alter_quotas, list_quotas
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError

_EXAMPLES = """\
  klamm quotas set --user alice producer_byte_rate=1048576 consumer_byte_rate=2097152
  klamm quotas set --default client-id request_percentage=50
  klamm quotas list
  klamm quotas delete --user alice producer_byte_rate"""
_DEFAULT = "<default>"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add = subcommands(parser, _EXAMPLES)
    listing = add("list ls describe", _list, "list all quotas, or those that match the options")
    change = add("set", _set, "set quotas of a user, a client id, both together, or an IP address")
    names = ", ".join(CLIENT_QUOTAS + IP_QUOTAS)
    change.add_argument("quotas", metavar="QUOTA=VALUE", type=_quota, nargs="+", help=names)
    delete = add("delete", _delete, "delete quotas")
    delete.add_argument("quotas", metavar="QUOTA", nargs="*", help="(default: all of this user, client id or address)")
    for sub in (listing, change, delete):
        for kind in ENTITY_TYPES:
            sub.add_argument(f"--{kind}", dest=kind, metavar="NAME", help=f"the {kind.replace('-', ' ')}")
        sub.add_argument(
            "--default",
            choices=ENTITY_TYPES,
            action="append",
            default=[],
            help="select the default entity of this type",
        )


def _quota(text: str) -> tuple[str, float]:
    key, value = setting(text)
    try:
        if 0 < float(value) < math.inf:
            return key, float(value)
    except ValueError:
        pass
    raise argparse.ArgumentTypeError(f"{key} must be a number above 0, not {value!r}")


def _entity(args: argparse.Namespace, *, is_required: bool = True) -> Entity:
    named = {kind: name for kind in ENTITY_TYPES if (name := getattr(args, kind)) is not None}
    for kind in named.keys() & args.default:
        raise ValueError(f"--{kind} and --default {kind} exclude each other")
    if is_required and not named and not args.default:
        raise ValueError("a quota needs --user, --client-id, --ip or --default")
    return named | dict.fromkeys(args.default)


def _list(client: Client, args: argparse.Namespace) -> None:
    _show(args, client.run(list_quotas(_entity(args, is_required=False))))


def _set(client: Client, args: argparse.Namespace) -> None:
    client.run(alter_quotas(_entity(args), dict(args.quotas)))
    _show(args, [(_entity(args), dict(args.quotas))])


def _delete(client: Client, args: argparse.Namespace) -> None:
    entity = _entity(args)
    present = next((quotas for _, quotas in client.run(list_quotas(entity, is_strict=True))), {})
    if not present or not present.keys() >= set(args.quotas):
        raise KafkaError(errors.RESOURCE_NOT_FOUND, "there is no such quota: see `klamm quotas list`")
    client.run(alter_quotas(entity, dict.fromkeys(args.quotas or present)))
    _show(args, [(entity, {key: present[key] for key in args.quotas or present})])


def _show(args: argparse.Namespace, quotas: Iterable[tuple[Entity, Mapping[str, float]]]) -> None:
    rows = [
        {kind.replace("-", "_"): (entity[kind] or _DEFAULT) if kind in entity else None for kind in ENTITY_TYPES}
        | {"quota": key, "value": int(value) if value.is_integer() else value}
        for entity, values in quotas
        for key, value in sorted(values.items())
    ]
    show(args, rows)
