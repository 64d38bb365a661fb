"""`kafka-acls`: add, remove and list ACLs."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Iterable, Sequence
from itertools import groupby, product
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
            if args.add:
                _add(client, acls)
            elif args.remove:
                _remove(client, acls, is_forced=args.force)
            else:
                _list(client, acls, args.principal)
        return 0
    except InvalidArgument as error:
        print(error, file=sys.stderr)
    except (ValueError, KafkaError, ProtocolError) as error:
        print(f"Error while executing ACL command: {getattr(error, 'message', error)}")
    return 1


def _requested(parser: ToolParser, args: argparse.Namespace) -> dict[Acl, list[Acl]]:
    """Validate the options, and return a dict from each selected resource to its requested ACLs."""
    _check_combination(parser, args)
    resources = _resources(parser, args)
    if args.add and not (args.allow_principal or args.deny_principal):
        parser.error("You must specify one of: --allow-principal, --deny-principal when trying to add ACLs.")
    named_operations = _named_operations(args)
    acls = {}
    for resource in resources:
        try:
            operations = operations_for(resource.resource_type, args, named_operations)
        except ValueError as error:
            parser.error(str(error))
        if resource == CLUSTER and args.idempotent:
            operations = ["IDEMPOTENT_WRITE"]
        if operations:
            allowed = _acls(resource, "ALLOW", args.allow_principal, args.allow_host, operations)
            denied = _acls(resource, "DENY", args.deny_principal, args.deny_host, operations)
            acls[resource] = allowed + denied
    return acls


def _check_combination(parser: ToolParser, args: argparse.Namespace) -> None:
    """Exit with Kafka's message if the options do not go together."""
    if [args.add, args.remove, args.list].count(True) != 1:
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
    if args.consumer and not _suits_consumer(args):
        parser.error(
            "With --consumer you must specify a --topic and a --group and no --cluster or --transactional-id option "
            "should be specified."
        )


def _suits_consumer(args: argparse.Namespace) -> bool:
    """Return whether the selected resources are valid with `--consumer`."""
    if not args.topic or not args.group:
        return False
    has_producer_resources = args.cluster or args.transactional_id
    return bool(args.producer) or not has_producer_resources


def _resources(parser: ToolParser, args: argparse.Namespace) -> list[Acl]:
    """Return the selected resources, each as an `Acl` that has only its resource fields set."""
    pattern_type = (args.resource_pattern_type or "literal").upper()
    if pattern_type not in PATTERN_TYPES or pattern_type == "UNKNOWN":
        parser.error(f"Cannot parse argument '{args.resource_pattern_type}' of option resource-pattern-type")
    if args.add and pattern_type in ("ANY", "MATCH"):
        parser.error(f"A '--resource-pattern-type' value of '{pattern_type}' is not valid when adding acls.")
    resources = resources_of(args, pattern_type)
    if args.idempotent:
        resources = [*resources, CLUSTER]
    if not resources and not args.list:
        parser.error(
            "You must provide at least one resource: --topic <topic> or --cluster or --group <group> or "
            "--delegation-token <Delegation Token ID>"
        )
    return resources


def _named_operations(args: argparse.Namespace) -> list[str]:
    """Return the operations of `--operation`. There are none with a role, which implies its own."""
    if args.producer or args.consumer:
        return []
    words = args.operation or ["All"]
    return [operation_named(word) for word in words]


def _acls(
    resource: Acl, permission: str, principals: Sequence[str], hosts: Sequence[str], operations: Sequence[str]
) -> list[Acl]:
    """Return one ACL for each combination of principal, host and operation."""
    return [
        resource._replace(principal=principal(name), host=host.strip(), operation=operation, permission=permission)
        for name, host, operation in product(principals, hosts or ["*"], operations)
    ]


def _add(client: Client, requested: dict[Acl, list[Acl]]) -> None:
    for resource, acls in requested.items():
        present = client.run(list_acls([resource]))
        for acl in sorted(set(acls) & set(present)):
            print(f"Acl (pattern={_pattern(acl)}, entry={_entry(acl)}) already exists.")
        if new := sorted(set(acls) - set(present)):
            print(f"Adding ACLs for resource `{_pattern(resource)}`: \n {_entries(new)}\n")
            client.run(create_acls(new))


def _remove(client: Client, requested: dict[Acl, list[Acl]], *, is_forced: bool) -> None:
    for resource, acls in requested.items():
        if acls:
            action = f"remove ACLs: \n {_entries(acls)}\n from"
            filters = acls
        else:
            action = "delete all ACLs for"
            filters = [resource]
        if is_forced or _is_confirmed(f"Are you sure you want to {action} resource filter `{_pattern(resource)}`?"):
            client.run(delete_acls(filters))


def _is_confirmed(question: str) -> bool:
    print(f"{question} (y/n)", flush=True)
    answer = read_line(sys.stdin.buffer)
    if not answer:
        raise ValueError("there is no answer on the standard input: use --force")
    return answer.strip().lower() == b"y"


def _list(client: Client, requested: dict[Acl, list[Acl]], principals: Sequence[str]) -> None:
    match_all = Acl()
    acls = client.run(list_acls(requested or [match_all]))
    if not principals:
        _print_by_resource(acls)
        return
    distinct_principals = dict.fromkeys(principal(name) for name in principals)
    for name in distinct_principals:
        print(f"ACLs for principal `{name}`")
        _print_by_resource(acl for acl in acls if acl.principal == name)


def _print_by_resource(acls: Iterable[Acl]) -> None:
    for pattern, entries in groupby(acls, _pattern):
        print(f"Current ACLs for resource `{pattern}`:\n{_entries(entries)}\n")


def _pattern(acl: Acl) -> str:
    return f"ResourcePattern(resourceType={acl.resource_type}, name={acl.name}, patternType={acl.pattern_type})"


def _entry(acl: Acl) -> str:
    return f"(principal={acl.principal}, host={acl.host}, operation={acl.operation}, permissionType={acl.permission})"


def _entries(acls: Iterable[Acl]) -> str:
    return "\n".join(f"\t{_entry(acl)}" for acl in acls)
