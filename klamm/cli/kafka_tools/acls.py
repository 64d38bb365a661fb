"""`kafka-acls`: add, remove and list ACLs."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Iterable, Sequence
from itertools import groupby
from typing import Final

from klamm.cli.commands.acls import CLUSTER, RESOURCES, operation_named, operations_for, resources_of
from klamm.cli.kafka_tools.options import CONNECTION_OPTIONS, InvalidArgument, ToolParser, connect, principal
from klamm.client.acls import PATTERN_TYPES, Acl, create_acls, delete_acls, list_acls
from klamm.client.blocking import Client
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.system.text_files import read_line

OPTIONS: Final = {
    **CONNECTION_OPTIONS,
    "add": (None, "add ACLs"),
    "remove": (None, "remove the principals' ACLs, or all ACLs of the resources if no principal is given"),
    "list": (None, "list all ACLs, or those of resources"),
    **dict.fromkeys(RESOURCES, ("NAME...", "a resource, or *; can be repeated")),
    "cluster": (None, "the cluster as a resource"),
    "resource-pattern-type": ("TYPE", "literal (default) or prefixed; to list and remove also any or match"),
    "allow-principal": ("TYPE:NAME...", "such as User:alice or User:*; can be repeated"),
    "deny-principal": ("TYPE:NAME...", "a principal to deny; can be repeated"),
    "allow-host": ("IP...", "(default: *)"),
    "deny-host": ("IP...", "(default: *)"),
    "operation": ("OPERATION...", "such as Read or DescribeConfigs; can be repeated (default: All)"),
    "producer": (None, "the operations that a producer needs"),
    "consumer": (None, "the operations that a consumer in a group needs"),
    "idempotent": (None, "with --producer: also IdempotentWrite on the cluster"),
    "principal": ("TYPE:NAME...", "with --list: only the ACLs of this principal"),
    "force": (None, "with --remove: do not ask"),
}
_ENTRY_OPTIONS: Final = ("producer", "consumer", "allow-host", "allow-principal", "deny-host", "deny-principal")


def run(name: str, arguments: Sequence[str]) -> int:
    parser = ToolParser(name, "This tool helps to manage acls on kafka.", OPTIONS)
    args = parser.parse(arguments)
    try:
        acls = _requested(parser, args)
        with connect(name, args.bootstrap_server, args.command_config) as client:
            (_add if args.add else _remove if args.remove else _list)(client, args, acls)
        return 0
    except InvalidArgument as error:
        print(error, file=sys.stderr)
    except (ValueError, KafkaError, ProtocolError) as error:
        print(f"Error while executing ACL command: {getattr(error, 'message', error)}")
    return 1


def _requested(parser: ToolParser, args: argparse.Namespace) -> dict[Acl, list[Acl]]:
    """Validate the options, and return a dict from each selected resource to its requested ACLs."""
    if args.add + args.remove + args.list != 1:
        parser.error("Command must include exactly one action: --list, --add, --remove. ")
    parser.exclude(args, "list", _ENTRY_OPTIONS)
    for role in ("producer", "consumer"):
        parser.exclude(args, role, ("operation", "deny-principal", "deny-host"))
    if args.principal and not args.list:
        parser.error("The --principal option is only available if --list is set")
    if args.producer and not args.topic:
        parser.error("With --producer you must specify a --topic")
    if args.idempotent and not args.producer:
        parser.error("The --idempotent option is only available if --producer is set")
    if args.consumer and not (
        args.topic and args.group and (args.producer or not (args.cluster or args.transactional_id))
    ):
        parser.error(
            "With --consumer you must specify a --topic and a --group and no --cluster or --transactional-id option "
            "should be specified."
        )
    pattern_type = (args.resource_pattern_type or "literal").upper()
    if pattern_type not in PATTERN_TYPES[1:]:
        parser.error(f"Cannot parse argument '{args.resource_pattern_type}' of option resource-pattern-type")
    if args.add and pattern_type in ("ANY", "MATCH"):
        parser.error(f"A '--resource-pattern-type' value of '{pattern_type}' is not valid when adding acls.")
    resources = resources_of(args, pattern_type) + [CLUSTER] * args.idempotent
    if not resources and not args.list:
        parser.error(
            "You must provide at least one resource: --topic <topic> or --cluster or --group <group> or "
            "--delegation-token <Delegation Token ID>"
        )
    if args.add and not (args.allow_principal or args.deny_principal):
        parser.error("You must specify one of: --allow-principal, --deny-principal when trying to add ACLs.")
    has_role = args.producer or args.consumer
    named = [] if has_role else [operation_named(word) for word in args.operation or ["All"]]
    acls = {}
    for resource in resources:
        try:
            operations = operations_for(resource.resource_type, args, named)
        except ValueError as error:
            parser.error(str(error))
        if resource == CLUSTER and args.idempotent:
            operations = ["IDEMPOTENT_WRITE"]
        if operations:
            acls[resource] = [
                resource._replace(principal=principal(name), host=host.strip(), operation=one, permission=side.upper())
                for side in ("allow", "deny")
                for name in getattr(args, f"{side}_principal")
                for host in getattr(args, f"{side}_host") or ["*"]
                for one in operations
            ]
    return acls


def _add(client: Client, args: argparse.Namespace, requested: dict[Acl, list[Acl]]) -> None:
    for resource, acls in requested.items():
        present = client.run(list_acls([resource]))
        for acl in sorted(set(acls) & set(present)):
            print(f"Acl (pattern={_pattern(acl)}, entry={_entry(acl)}) already exists.")
        if new := sorted(set(acls) - set(present)):
            print(f"Adding ACLs for resource `{_pattern(resource)}`: \n {_entries(new)}\n")
            client.run(create_acls(new))


def _remove(client: Client, args: argparse.Namespace, requested: dict[Acl, list[Acl]]) -> None:
    for resource, acls in requested.items():
        what = f"remove ACLs: \n {_entries(acls)}\n from" if acls else "delete all ACLs for"
        if not args.force:
            print(f"Are you sure you want to {what} resource filter `{_pattern(resource)}`? (y/n)", flush=True)
            answer = read_line(sys.stdin.buffer)
            if not answer:
                raise ValueError("there is no answer on the standard input: use --force")
            if answer.strip().lower() != b"y":
                continue
        client.run(delete_acls(acls or [resource]))


def _list(client: Client, args: argparse.Namespace, requested: dict[Acl, list[Acl]]) -> None:
    acls = client.run(list_acls(requested or [Acl()]))
    for name in dict.fromkeys(map(principal, args.principal)) or [None]:
        if name is not None:
            print(f"ACLs for principal `{name}`")
        for pattern, entries in groupby((acl for acl in acls if name in (None, acl.principal)), _pattern):
            print(f"Current ACLs for resource `{pattern}`:\n{_entries(entries)}\n")


def _pattern(acl: Acl) -> str:
    return f"ResourcePattern(resourceType={acl.resource_type}, name={acl.name}, patternType={acl.pattern_type})"


def _entry(acl: Acl) -> str:
    return f"(principal={acl.principal}, host={acl.host}, operation={acl.operation}, permissionType={acl.permission})"


def _entries(acls: Iterable[Acl]) -> str:
    return "\n".join(f"\t{_entry(acl)}" for acl in acls)
