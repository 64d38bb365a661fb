"""`kafka-delegation-tokens`: create, renew, expire and describe delegation tokens."""

from __future__ import annotations

import argparse
import sys
from base64 import b64decode, b64encode
from collections.abc import Sequence
from datetime import datetime
from typing import Final

from klamm.cli.kafka_tools.options import CONNECTION_OPTIONS, ToolParser, connect, integer, principal
from klamm.client.blocking import Client, failure_text
from klamm.client.users import Token, create_token, expire_token, list_tokens, renew_token
from klamm.kproto.errors import KafkaError, ProtocolError

OPTIONS: Final = {
    **CONNECTION_OPTIONS,
    "create": (None, "create a token"),
    "renew": (None, "renew a token"),
    "expire": (None, "let a token expire"),
    "describe": (None, "show the tokens that this user may see"),
    "owner-principal": ("TYPE:NAME...", "the owner, such as User:alice (default: this user)"),
    "renewer-principal": ("TYPE:NAME...", "with --create: who may renew it; can be repeated"),
    "max-life-time-period": ("MS", "with --create: the maximum lifetime, or -1 for the broker's default"),
    "renew-time-period": ("MS", "with --renew: the renewal period, or -1 for the broker's default"),
    "expiry-time-period": ("MS", "with --expire: the remaining lifetime, or -1 to expire it now"),
    "hmac": ("HMAC", "with --renew and --expire: the token"),
}
_ARGUMENTS: Final = {
    "create": (("max-life-time-period",), ("owner-principal", "renewer-principal")),
    "renew": (("hmac", "renew-time-period"), ()),
    "expire": (("hmac", "expiry-time-period"), ()),
    "describe": ((), ("owner-principal",)),
}
"""The required and the optional options of each action."""
_ROW: Final = "\n{:<15} {:<30} {:<15} {:<15} {:<25} {:<15} {:<15} {:<15}"


def run(name: str, arguments: Sequence[str]) -> int:
    parser = ToolParser(name, "This tool helps to create, renew, expire, or describe delegation tokens.", OPTIONS)
    args = parser.parse(arguments)
    chosen = [action for action in _ARGUMENTS if getattr(args, action)]
    if len(chosen) != 1:
        parser.error("Command must include exactly one action: --create, --renew, --expire or --describe")
    required, optional = _ARGUMENTS[chosen[0]]
    parser.require(args, "bootstrap-server", "command-config", *required)
    parser.exclude(args, chosen[0], OPTIONS.keys() - {*CONNECTION_OPTIONS, *chosen, *required, *optional})
    try:
        with connect(name, args.bootstrap_server, args.command_config) as client:
            if args.create:
                _create(client, args)
            elif args.describe:
                _describe(client, args)
            else:
                _change_expiry(client, args)
        return 0
    except (ValueError, KafkaError, ProtocolError) as error:
        print(failure_text(error), file=sys.stderr)
        return 1


def _create(client: Client, args: argparse.Namespace) -> None:
    renewers = [principal(name) for name in args.renewer_principal]
    period_ms = integer(args.max_life_time_period, "max-life-time-period")
    print(f"Calling create token operation with renewers :{_list(renewers)} , max-life-time-period :{period_ms}")
    token = client.run(create_token(next(map(principal, args.owner_principal), None), renewers, period_ms))
    print(f"Created delegation token with tokenId : {token.token_id}")
    _print_tokens([token])


def _describe(client: Client, args: argparse.Namespace) -> None:
    owners = [principal(name) for name in args.owner_principal]
    print(f"Calling describe token operation for {f'owners: {_list(owners)}' if owners else 'current user.'}")
    tokens = client.run(list_tokens(owners))
    print(f"Total number of tokens : {len(tokens)}", end="")
    _print_tokens(tokens)


def _change_expiry(client: Client, args: argparse.Namespace) -> None:
    verb, option = ("renew", "renew-time-period") if args.renew else ("expire", "expiry-time-period")
    period_ms = integer(args.renew_time_period or args.expiry_time_period, option)
    print(f"Calling {verb} token operation with hmac :{args.hmac} , {verb}-time-period :{period_ms}")
    expiry_ms = client.run((renew_token if args.renew else expire_token)(b64decode(args.hmac), period_ms))
    print(f"Completed {verb} operation. New expiry date : {_date(expiry_ms)}", end="")


def _print_tokens(tokens: Sequence[Token]) -> None:
    print(_ROW.format("TOKENID", "HMAC", "OWNER", "REQUESTER", "RENEWERS", "ISSUEDATE", "EXPIRYDATE", "MAXDATE"))
    for token in tokens:
        dates = map(_date, (token.issued_ms, token.expiry_ms, token.max_ms))
        hmac = b64encode(token.hmac).decode()
        print(_ROW.format(token.token_id, hmac, token.owner, token.requester, _list(token.renewers), *dates))


def _list(names: Sequence[str]) -> str:
    return f"[{', '.join(names)}]"


def _date(time_ms: int) -> str:
    return datetime.fromtimestamp(time_ms / 1000).isoformat(timespec="minutes")
