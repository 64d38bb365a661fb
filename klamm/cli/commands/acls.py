"""`klamm acls`: list, create and delete ACLs. It has the same options as `kafka-acls`, which shares this code."""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from itertools import product
from typing import Final

from klamm.cli.commands.parts import not_empty, show, subcommands
from klamm.cli.commands.parts import run as run
from klamm.client.acls import ANY, OPERATIONS, Acl, create_acls, delete_acls, list_acls
from klamm.client.blocking import Client

_EXAMPLES = """\
  klamm acls create --allow-principal alice --producer --topic orders
  klamm acls create --allow-principal bob --consumer --topic orders --group shop
  klamm acls create --deny-principal bob --operation read,describe --topic secret- --resource-pattern-type prefixed
  klamm acls list --topic orders --resource-pattern-type match
  klamm acls delete --allow-principal bob --dry-run"""
RESOURCES: Final = {
    "topic": "TOPIC",
    "group": "GROUP",
    "transactional-id": "TRANSACTIONAL_ID",
    "delegation-token": "DELEGATION_TOKEN",
    "user-principal": "USER",
}
"""Maps the name of a command-line option, such as `--topic`, to the ACL resource type that it selects."""
CLUSTER: Final = Acl("CLUSTER", "kafka-cluster", "LITERAL")
_OPERATIONS: Final = {
    "TOPIC": ("READ", "WRITE", "CREATE", "DESCRIBE", "DELETE", "ALTER", "DESCRIBE_CONFIGS", "ALTER_CONFIGS"),
    "GROUP": ("READ", "DESCRIBE", "DELETE", "DESCRIBE_CONFIGS", "ALTER_CONFIGS"),
    "CLUSTER": (
        "CREATE",
        "CLUSTER_ACTION",
        "DESCRIBE_CONFIGS",
        "ALTER_CONFIGS",
        "IDEMPOTENT_WRITE",
        "ALTER",
        "DESCRIBE",
    ),
    "TRANSACTIONAL_ID": ("DESCRIBE", "WRITE", "TWO_PHASE_COMMIT"),
    "DELEGATION_TOKEN": ("DESCRIBE",),
    "USER": ("CREATE_TOKENS", "DESCRIBE_TOKENS"),
}
"""The operations that brokers check for each resource type."""
_ROLES: Final = {
    "producer": {"TOPIC": ("WRITE", "DESCRIBE", "CREATE"), "TRANSACTIONAL_ID": ("WRITE", "DESCRIBE")},
    "consumer": {"TOPIC": ("READ", "DESCRIBE"), "GROUP": ("READ",)},
}


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add = subcommands(parser, _EXAMPLES)
    listing = add("list ls", _list, "list the ACLs that match the options")
    create = add("create", _create, "create an ACL for each principal, host, resource and operation")
    delete = add("delete", _delete, "delete the ACLs that match the options")
    delete.add_argument("--dry-run", action="store_true", help="only show the ACLs that would be deleted")
    for sub in (listing, create, delete):
        for side in ("allow", "deny"):
            sub.add_argument(
                f"--{side}-principal", type=_principal, action="append", default=[], metavar="USER",
                help="a principal such as alice, User:alice or *; principals, hosts and resources can be repeated",
            )  # fmt: skip
            sub.add_argument(
                f"--{side}-host", action="append", default=[], metavar="IP", help="a client address (default: any)"
            )
        for option in RESOURCES:
            sub.add_argument(f"--{option}", action="append", default=[], metavar="NAME", help="a resource, or *")
        sub.add_argument("--cluster", action="store_true", help="the cluster as a resource")
        patterns = ("literal", "prefixed") if sub is create else ("any", "literal", "prefixed", "match")
        text = f"default: {patterns[0]}" + ("" if sub is create else "; match: all that apply to the resource")
        sub.add_argument("--resource-pattern-type", type=str.lower, choices=patterns, default=patterns[0], help=text)
        names = ", ".join(OPERATIONS[2:]).lower()
        sub.add_argument("--operation", type=_operations, action="extend", default=[], metavar="OP,OP", help=names)
        sub.add_argument("--producer", action="store_true", help="the operations that a producer needs")
        sub.add_argument("--consumer", action="store_true", help="the operations that a consumer in a group needs")


def _principal(text: str) -> str:
    return text if ":" in not_empty(text) else f"User:{text}"


def _operations(text: str) -> list[str]:
    names = [operation_named(word) for word in text.split(",")]
    if not set(names) <= set(OPERATIONS[2:]):
        raise argparse.ArgumentTypeError(f"must be some of {', '.join(OPERATIONS[2:]).lower()}, not {text!r}")
    return names


def operation_named(word: str) -> str:
    """Normalize an operation name such as DescribeConfigs or describe-configs. Returns UNKNOWN for other words."""
    letters = word.strip().upper().replace("_", "").replace("-", "")
    return next((name for name in OPERATIONS if name.replace("_", "") == letters), OPERATIONS[0])


def resources_of(args: argparse.Namespace, pattern_type: str) -> list[Acl]:
    """Return the resources that options such as --topic select.

    Each is an `Acl` in which only the resource fields are set.
    """
    resources = [
        Acl(resource_type, name, pattern_type)
        for option, resource_type in RESOURCES.items()
        for name in getattr(args, option.replace("-", "_"))
    ]
    if args.cluster:
        resources.append(CLUSTER)
    return resources


def operations_for(resource_type: str, args: argparse.Namespace, named: Sequence[str]) -> list[str]:
    """Return the `named` operations plus those implied by --producer and --consumer.

    Raises ValueError if a named operation does not apply to the resource type.
    """
    known = ("ALL", *_OPERATIONS.get(resource_type, OPERATIONS))
    if not set(named) <= set(known):
        raise ValueError(f"ResourceType {resource_type} only supports operations [{', '.join(known)}]")
    of_roles = [name for role in _ROLES if getattr(args, role) for name in _ROLES[role].get(resource_type, ())]
    return list(dict.fromkeys([*named, *of_roles]))


def _acls(args: argparse.Namespace, *, is_filter: bool) -> list[Acl]:
    """Return an ACL for each combination of the options. In a filter, an omitted option matches everything."""
    pattern_type = args.resource_pattern_type.upper()
    sides = [("ALLOW", args.allow_principal, args.allow_host), ("DENY", args.deny_principal, args.deny_host)]
    default_host = None if is_filter else "*"
    entries: list[tuple[str | None, str | None, str]] = []
    for permission, principals, hosts in sides:
        if principals or hosts:
            entries += product(principals or [None], hosts or [default_host], [permission])
    acls = []
    for resource in resources_of(args, pattern_type) or [Acl(pattern_type=pattern_type)]:
        operations = operations_for(resource.resource_type, args, args.operation)
        if not operations and (args.producer or args.consumer):
            raise ValueError("--producer is for --topic and --transactional-id, --consumer for --topic and --group")
        acls += [
            resource._replace(principal=principal, host=host, operation=operation, permission=permission)
            for principal, host, permission in entries or [(None, None, ANY)]
            for operation in operations or [ANY]
        ]
    return sorted(set(acls), key=str)


def _list(client: Client, args: argparse.Namespace) -> None:
    show(args, [acl._asdict() for acl in client.run(list_acls(_acls(args, is_filter=True)))])


def _create(client: Client, args: argparse.Namespace) -> None:
    acls = _acls(args, is_filter=False)
    if any(acl.principal is None for acl in acls):
        raise ValueError("an ACL needs --allow-principal or --deny-principal, on the same side as its host")
    if acls[0].resource_type == ANY:
        raise ValueError("an ACL needs a resource, such as --topic, --group or --cluster")
    if acls[0].operation == ANY:
        raise ValueError("an ACL needs --operation, --producer or --consumer")
    client.run(create_acls(acls))
    show(args, [acl._asdict() for acl in acls])


def _delete(client: Client, args: argparse.Namespace) -> None:
    filters = _acls(args, is_filter=True)
    if filters == [Acl()]:
        raise ValueError("name the ACLs to delete, such as with --allow-principal or --topic")
    show(args, [acl._asdict() for acl in client.run((list_acls if args.dry_run else delete_acls)(filters))])
