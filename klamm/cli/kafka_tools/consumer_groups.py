"""`kafka-consumer-groups`: list, describe and delete consumer groups, and change their offsets."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Callable, Sequence
from typing import Final

from klamm.cli.kafka_tools.group_offsets import SCENARIOS, delete_offsets, print_table, reset_offsets
from klamm.cli.kafka_tools.options import CONNECTION_OPTIONS, ToolError, ToolParser, connect, is_given
from klamm.client.blocking import Client, ConnectionFailed
from klamm.client.groups import (
    CLASSIC,
    CONSUMER,
    Group,
    ListedGroup,
    delete_group,
    describe_group,
    group_lag,
    list_groups,
)
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.system.humanize import table_lines

OPTIONS: Final = {
    **CONNECTION_OPTIONS,
    "list": (None, "list the groups"),
    "describe": (None, "show offsets and lag, --members or --state of groups"),
    "delete": (None, "delete groups without members"),
    "group": ("ID...", "a group; can be repeated"),
    "all-groups": (None, "all groups"),
    "offsets": (None, "with --describe: offsets and lag (default)"),
    "members": (None, "with --describe: the members"),
    "state": (
        "[STATES]",
        "with --describe: coordinator and state; with --list: states, or only groups in these states",
    ),
    "type": ("[TYPES]", "with --list: types, or only groups of these types"),
    "timeout": ("MS", "has no effect"),
    "reset-offsets": (None, "reset the offsets of groups without members; a dry run unless --execute is given"),
    "delete-offsets": (None, "delete the offsets of a group in topics"),
    "topic": ("TOPIC[:N,N]...", "a topic or partitions whose offsets to reset or delete; can be repeated"),
    "all-topics": (None, "with --reset-offsets: all partitions in which the group has offsets"),
    **SCENARIOS,
    "dry-run": (None, "only show the new offsets"),
    "execute": (None, "commit the new offsets"),
    "export": (None, "print the new offsets as CSV"),
}
_STATES: Final = (
    "Stable", "PreparingRebalance", "Assigning", "Reconciling", "Dead", "Empty", "CompletingRebalance",
)  # fmt: skip
_TYPES: Final = ("Classic", "Consumer")


def run(name: str, arguments: Sequence[str]) -> int:
    parser = ToolParser(
        name, "This tool helps to list, describe and delete consumer groups, and to reset their offsets.", OPTIONS
    )
    args = parser.parse(arguments)
    action = _checked_action(parser, args)
    try:
        with connect(name, args.bootstrap_server, args.command_config) as client:
            _RUN[action](client, args)
    except ToolError as error:
        print(error, file=sys.stderr)
        return 1
    except (KafkaError, ProtocolError) as error:
        reason = error.message if isinstance(error, KafkaError) else error
        print(f"\nError: Executing consumer group command failed due to {reason}")
    return 0


def _checked_action(parser: ToolParser, args: argparse.Namespace) -> str:
    chosen = [action for action in _RUN if is_given(args, action)]
    if len(chosen) != 1:
        parser.error(f"Command must include exactly one action: {', '.join(f'--{action}' for action in _RUN)}")
    (action,) = chosen
    parser.require(args, "bootstrap-server")
    if action == "delete-offsets" and not (args.group and args.topic):
        parser.error("Option [delete-offsets] takes the following options: [group], [topic]")
    if action != "list" and not args.group and not args.all_groups:
        parser.error(f"Option [{action}] takes one of these options: [group], [all-groups]")
    if args.delete and args.topic:
        parser.error("The consumer does not support topic-specific offset deletion from a consumer group.")
    parser.exclude(args, "topic", ("list", "describe"))
    for scenario in SCENARIOS:
        parser.exclude(args, scenario, {*SCENARIOS, *_RUN} - {"reset-offsets"})
    if action == "reset-offsets":
        if args.dry_run and args.execute:
            parser.error("Option [reset-offsets] only accepts one of [execute] and [dry-run]")
        if not any(getattr(args, scenario.replace("-", "_")) for scenario in SCENARIOS):
            names = ", ".join(f"[{scenario}]" for scenario in SCENARIOS)
            parser.error(f"Option '[reset-offsets]' requires one of the following scenarios: [{names}]")
        if not args.dry_run and not args.execute:
            print("WARN: No action will be performed as the --execute option is missing.", file=sys.stderr)
    else:
        parser.exclude(args, action, ("dry-run",))
    return action


def _list(client: Client, args: argparse.Namespace) -> None:
    states, types = _checked("state", args.state, _STATES), _checked("type", args.type, _TYPES)
    groups = [
        group
        for group in _listed(client)
        if (not states or group.state.lower() in states) and (not types or group.type.lower() in types)
    ]
    names = [group.group_id for group in groups]
    columns = []
    if args.type is not None:
        columns.append(["TYPE", *(group.type.capitalize() for group in groups)])
    if args.state is not None:
        columns.append(["STATE", *(group.state for group in groups)])
    if not columns:
        print(*names, sep="\n", end="\n" if names else "")
        return
    width = max(15, *map(len, ["", *names])) + 10
    for name, *cells in zip(["GROUP", *names], *columns, strict=True):
        print(f"{name:<{width}}", *(f"{cell:<20}" for cell in cells))


def _checked(kind: str, given: str | None, known: Sequence[str]) -> set[str]:
    """Parse a comma-separated --state or --type filter into lower-case values. Raises ToolError.

    An empty result means that nothing is filtered out.
    """
    values = {entry.strip().lower() for entry in (given or "").split(",") if entry.strip()}
    if values - {value.lower() for value in known}:
        raise ToolError(f"Invalid {kind} list '{given}'. Valid {kind}s are: {', '.join(known)}")
    return values


def _delete(client: Client, args: argparse.Namespace) -> None:
    deleted, failed = [], {}
    for name in _names(client, args):
        try:
            client.run(delete_group(name))
            deleted.append(f"'{name}'")
        except ConnectionFailed:
            raise
        except KafkaError as error:
            failed[name] = errors.info(error.code)
    if failed:
        print("\nError: Deletion of some consumer groups failed:")
    for name, info in failed.items():
        print(f"* Group '{name}' could not be deleted due to: {info.name}: {info.message}")
    if deleted:
        print(f"Deletion of requested consumer groups ({', '.join(deleted)}) was successful.")


def _describe(client: Client, args: argparse.Namespace) -> None:
    groups = [client.run(describe_group(name, (CONSUMER, CLASSIC))) for name in _names(client, args)]
    for group in groups:
        if not group.members:
            print(f"\nConsumer group '{group.group_id}' has no active members.", file=sys.stderr)
        if args.state is not None:
            _print_state(client, group)
        elif args.members:
            _print_members(group)
        else:
            _print_offsets(client, group)


def _print_state(client: Client, group: Group) -> None:
    broker = next(one for one in client.metadata().brokers if one.node_id == group.coordinator)
    coordinator = f"{broker.host}:{broker.port}  ({broker.node_id})"
    width = max(15, len(group.group_id))
    wide = max(25, len(coordinator))
    rows = [
        ("GROUP", "COORDINATOR (ID)", "ASSIGNMENT-STRATEGY", "STATE", "#MEMBERS"),
        (group.group_id, coordinator, group.assignor or "-", group.state, str(len(group.members))),
    ]
    print()
    for name, address, assignor, state, members in rows:
        print(f"{name:<{width}} {address:<{wide}} {assignor:<20} {state:<20} {members}")


def _print_members(group: Group) -> None:
    rows = [("GROUP", "CONSUMER-ID", "HOST", "CLIENT-ID", "#PARTITIONS")]
    rows += [
        (group.group_id, one.member_id, one.host, one.client_id, str(len(one.partitions))) for one in group.members
    ]
    print()
    for line in table_lines(rows, [15] * 5, " "):
        print(line, end=" \n")


def _print_offsets(client: Client, group: Group) -> None:
    rows: list[tuple[str, ...]] = [
        ("GROUP", "TOPIC", "PARTITION", "CURRENT-OFFSET", "LOG-END-OFFSET", "LAG", "CONSUMER-ID", "HOST", "CLIENT-ID")
    ]
    for one in client.run(group_lag(group)):
        topic, index = one.partition
        member, offset = one.member, one.committed and one.committed.offset
        numbers = ["-" if value is None else str(value) for value in (index, offset, one.end, one.lag)]
        owner = ("-", "-", "-") if member is None else (member.member_id, member.host, member.client_id)
        rows.append((group.group_id, topic, *numbers, *owner))
    if len(rows) > 1:
        print_table(rows, (15, 15, 10, 15, 15, 15, 15, 15, 0))


def _listed(client: Client) -> list[ListedGroup]:
    return [group for group in client.run(list_groups()) if group.protocol_type in ("", CONSUMER)]


def _names(client: Client, args: argparse.Namespace) -> list[str]:
    return [group.group_id for group in _listed(client)] if args.all_groups else list(dict.fromkeys(args.group))


_RUN: Final[dict[str, Callable[[Client, argparse.Namespace], None]]] = {
    "list": _list,
    "describe": _describe,
    "delete": _delete,
    "reset-offsets": lambda client, args: reset_offsets(client, args, _names(client, args)),
    "delete-offsets": delete_offsets,
}
