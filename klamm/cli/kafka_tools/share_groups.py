"""`kafka-share-groups`: list, describe and delete share groups, and change their start offsets."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Callable, Iterable, Sequence
from typing import Final

from klamm.cli.kafka_tools.group_offsets import SCENARIOS, new_positions, print_new_offsets, print_table
from klamm.cli.kafka_tools.options import (
    CONNECTION_OPTIONS,
    ToolError,
    ToolParser,
    connect,
    exception_name,
    integer,
    is_given,
)
from klamm.client import groups
from klamm.client.blocking import Client, ConnectionFailed
from klamm.client.groups import SHARE, Group, ListedGroup
from klamm.client.offsets import find_positions
from klamm.client.routing import by_topic
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.request import TopicPartition
from klamm.system.humanize import table_lines

_SCENARIOS: Final = {name: text for name, text in SCENARIOS.items() if name not in ("shift-by", "by-duration")}
OPTIONS: Final = {
    **CONNECTION_OPTIONS,
    "list": (None, "list the share groups"),
    "describe": (None, "show start offsets and lag, --members or --state of groups"),
    "delete": (None, "delete groups without members"),
    "group": ("ID...", "a group; can be repeated with --describe and --delete"),
    "all-groups": (None, "with --describe or --delete: all share groups"),
    "offsets": (None, "with --describe: start offsets and lag (default)"),
    "members": (None, "with --describe: the members"),
    "state": ("[STATES]", "with --describe: coordinator and state; with --list: states, or only groups in these"),
    "verbose": (None, "with --describe: also show epochs"),
    "timeout": ("MS", "how long to wait for a broker and for each response"),
    "reset-offsets": (None, "reset the start offsets of a group without members"),
    "delete-offsets": (None, "delete the offsets of a group in topics"),
    "topic": ("TOPIC[:N,N]...", "a topic whose offsets to reset or delete, or partitions to reset; can be repeated"),
    "all-topics": (None, "with --reset-offsets: all partitions in which the group has offsets"),
    **_SCENARIOS,
    "dry-run": (None, "only show the new offsets"),
    "execute": (None, "set the new offsets"),
    "export": (None, "print the new offsets as CSV"),
}
_STATES: Final = ("Dead", "Stable", "Empty")
_VIEWS: Final = ("members", "offsets", "state")
_RESET_SCOPES: Final = ("all-topics", "from-file", "topic")


def run(name: str, arguments: Sequence[str]) -> int:
    parser = ToolParser(name, "This tool lists, describes and deletes share groups, and resets their offsets.", OPTIONS)
    parser.set_defaults(shift_by=None, by_duration=None)
    args = parser.parse(arguments)
    action = _checked_action(parser, args)
    try:
        settings = {}
        if args.timeout is not None:
            timeout_ms = str(integer(args.timeout, "timeout", 32))
            settings = {"default.api.timeout.ms": timeout_ms, "request.timeout.ms": timeout_ms}
        with connect(name, args.bootstrap_server, args.command_config, settings) as client:
            _RUN[action](client, args)
    except ToolError as error:
        print(error, file=sys.stderr)
        return 1
    except (KafkaError, ProtocolError) as error:
        reason = error.message if isinstance(error, KafkaError) else str(error)
        if isinstance(error, KafkaError) and not args.reset_offsets and not isinstance(error, ConnectionFailed):
            reason = f"{exception_name(error.code)}: {reason}"
        print(f"\nError: Executing share group command failed due to {reason}")
    return 0


def _checked_action(parser: ToolParser, args: argparse.Namespace) -> str:
    parser.require(args, "bootstrap-server")
    chosen = [action for action in _RUN if is_given(args, action)]
    if len(chosen) != 1:
        parser.error(f"Command must include exactly one action: {', '.join(f'--{action}' for action in _RUN)}.")
    (action,) = chosen
    for option in (*_VIEWS, "verbose"):
        if is_given(args, option) and not args.describe and (option, action) != ("state", "list"):
            parser.error(f"Option(s) [{option}] are unavailable given other options on the command line")
    if args.describe:
        _require_one(parser, args, action, ("all-groups", "group"))
        if sum(is_given(args, view) for view in _VIEWS) > 1:
            parser.error(f"Option [describe] takes at most one of these options: {_brackets(_VIEWS)}")
        if args.state:
            parser.error("Option [describe] does not take a value for [state]")
    elif args.delete:
        if not args.group and not args.all_groups:
            parser.error("Option [delete] takes the options [group] or [all-groups].")
        if args.group and args.all_groups:
            parser.error("Option [delete] takes either [group] or [all-groups], not both.")
        if args.topic or args.all_topics:
            parser.error("Option [delete] does not take the options [topic] or [all-topics].")
    elif args.delete_offsets and not (args.group and args.topic):
        parser.error("Option [delete-offsets] takes the following options: [group], [topic]")
    if args.reset_offsets:
        _check_reset(parser, args)
    else:  # Kafka's tool ignores these, and would delete a group in spite of --dry-run
        parser.exclude(args, action, (*_SCENARIOS, "dry-run"))
    if action.endswith("-offsets") and len(args.group) > 1:
        parser.error("Found multiple arguments for option group, but you asked for only one")
    parser.exclude(args, "group", ("all-groups", "list"))
    parser.exclude(args, "topic", ("list", "describe"))
    return action


def _check_reset(parser: ToolParser, args: argparse.Namespace) -> None:
    if args.dry_run and args.execute:
        parser.error("Option [reset-offsets] only accepts one of [execute] and [dry-run]")
    if not args.dry_run and not args.execute:
        parser.error("Option [reset-offsets] takes the option: [execute] or [dry-run]")
    if not args.group:
        parser.error("Option [reset-offsets] takes the option: [group]")
    for options in (_RESET_SCOPES, list(_SCENARIOS)):
        _require_one(parser, args, "reset-offsets", options)
        for option in reversed(options):
            parser.exclude(args, option, options)


def _require_one(parser: ToolParser, args: argparse.Namespace, action: str, options: Sequence[str]) -> None:
    if not any(is_given(args, option) for option in options):
        parser.error(f"Option [{action}] takes one of these options: {_brackets(options)}")


def _brackets(options: Iterable[str]) -> str:
    return ", ".join(f"[{option}]" for option in sorted(options))


def _listed(client: Client) -> list[ListedGroup]:
    return [group for group in client.run(groups.list_groups()) if group.type == SHARE]


def _list(client: Client, args: argparse.Namespace) -> None:
    states = {state.strip().capitalize() for state in args.state.split(",")} if args.state else set()
    if not states.issubset(_STATES):
        raise ToolError(f"Invalid state list '{args.state}'. Valid states are: {', '.join(_STATES)}")
    rows = [(group.group_id, group.state) for group in _listed(client) if not states or group.state in states]
    if args.state is None:
        print("".join(f"{group_id}\n" for group_id, _ in rows), end="")
        return
    print(*table_lines([("GROUP", "STATE"), *rows], (15, 0), " "), sep="\n")


def _describe(client: Client, args: argparse.Namespace) -> None:
    names = [group.group_id for group in _listed(client)] if args.all_groups else sorted(set(args.group))
    for group in [client.run(groups.describe_group(name, [SHARE])) for name in names]:
        if not group.members and (args.members or args.state is not None):
            print(f"\nShare group '{group.group_id}' has no active members.", file=sys.stderr)
        if args.members:
            _print_members(group, args)
        elif args.state is not None:
            _print_state(client, group, args)
        else:
            _print_offsets(client, group, args)


def _print_view(columns: dict[str, int], rows: Sequence[Sequence[object]], args: argparse.Namespace) -> None:
    """Print a table. `columns` has each title and minimum width. Epochs are shown only with --verbose."""
    shown = [number for number, title in enumerate(columns) if args.verbose or not title.endswith("-EPOCH")]
    widths = list(columns.values())
    cells = [["-" if row[number] is None else row[number] for number in shown] for row in [list(columns), *rows]]
    print_table(cells, [widths[number] for number in shown])


def _print_offsets(client: Client, group: Group, args: argparse.Namespace) -> None:
    rows: list[tuple[object, ...]] = []
    for partition, start in sorted(client.run(groups.share_offsets(group.group_id)).items()):
        if start is None:
            rows.append((group.group_id, *partition, None, None, None))
        else:
            epoch = start.leader_epoch if start.leader_epoch >= 0 else None
            rows.append((group.group_id, *partition, epoch, start.offset, start.lag))
    if not rows:
        print(f"\nShare group '{group.group_id}' has no offset information.")
        return
    _print_view(
        {"GROUP": 15, "TOPIC": 15, "PARTITION": 10, "LEADER-EPOCH": 13, "START-OFFSET": 13, "LAG": 0}, rows, args
    )


def _print_state(client: Client, group: Group, args: argparse.Namespace) -> None:
    address = next(
        (f"{one.host}:{one.port}" for one in client.metadata().brokers if one.node_id == group.coordinator), "-"
    )
    row = (group.group_id, f"{address}  ({group.coordinator})", group.state, group.epoch, group.assignment_epoch)
    columns = {"GROUP": 15, "COORDINATOR (ID)": 25, "STATE": 15, "GROUP-EPOCH": 12, "ASSIGNMENT-EPOCH": 17}
    _print_view(columns | {"#MEMBERS": 0}, [(*row, len(group.members))], args)


def _print_members(group: Group, args: argparse.Namespace) -> None:
    columns = {"GROUP": 15, "CONSUMER-ID": 15, "HOST": 15, "CLIENT-ID": 15, "#PARTITIONS": 12, "MEMBER-EPOCH": 13}
    rows = [
        (group.group_id, one.member_id, one.host, one.client_id, len(one.partitions), one.epoch, _text(one.partitions))
        for one in sorted(group.members, key=lambda member: member.member_id)
    ]
    if rows:
        _print_view(columns | {"ASSIGNMENT": 0}, rows, args)


def _text(partitions: Iterable[TopicPartition]) -> str:
    """Format an assignment, such as `orders:0,1;payments:0`."""
    topics = by_topic({(name, index): str(index) for name, index in sorted(partitions)})
    return ";".join(f"{name}:{','.join(indexes)}" for name, indexes in topics.items())


def _delete(client: Client, args: argparse.Namespace) -> None:
    states = {group.group_id: group.state for group in _listed(client)}
    deleted, failed = [], {}
    for name in dict.fromkeys(states if args.all_groups else args.group):
        if name not in states:  # DeleteGroups would delete a group of any type
            failed[name] = f"{exception_name(errors.GROUP_ID_NOT_FOUND)}: Group '{name}' is not a share group."
        elif states[name] != "Empty":
            failed[name] = f"{exception_name(errors.NON_EMPTY_GROUP)}: Share group '{name}' is not EMPTY."
        else:
            try:
                client.run(groups.delete_group(name))
                deleted.append(f"'{name}'")
            except KafkaError as error:
                failed[name] = f"{exception_name(error.code)}: {error.message}"
    if not failed:
        print(f"Deletion of requested share groups ({', '.join(deleted)}) was successful.")
        return
    print("\nError: Deletion of some share groups failed:")
    for name, reason in failed.items():
        print(f"* Group '{name}' could not be deleted due to: {reason}")
    if deleted:
        print(f"\nThese share groups were deleted successfully: {', '.join(deleted)}")


def _reset_offsets(client: Client, args: argparse.Namespace) -> None:
    (group_id,) = args.group
    try:
        if client.run(groups.describe_group(group_id, [SHARE])).members:
            raise ToolError(f"Share group '{group_id}' is not empty.")
    except KafkaError as error:
        if error.code != errors.GROUP_ID_NOT_FOUND:  # setting the offsets creates the group
            raise ToolError(error.message) from None
    positions = new_positions(client, args, group_id, list(client.run(groups.share_offsets(group_id))))
    starts = client.run(groups.committed_offsets(group_id, SHARE, positions)) if args.to_current else {}
    offsets = client.run(find_positions(positions, {partition: start.offset for partition, start in starts.items()}))
    if not offsets:
        print()
        return
    if args.execute:
        try:
            client.run(groups.set_offsets(group_id, SHARE, offsets))
        except KafkaError as error:
            names = ", ".join(f"{name}-{index}" for name, index in sorted(offsets))
            reason = f"{error.message} Failed altering group offsets for the following partitions: [{names}]"
            raise KafkaError(error.code, reason) from None
    print_new_offsets(args, [(group_id, *partition, offset) for partition, offset in sorted(offsets.items())])


def _delete_offsets(client: Client, args: argparse.Namespace) -> None:
    (group_id,) = args.group
    try:
        failures = client.run(groups.delete_share_offsets(group_id, set(args.topic)))
    except ConnectionFailed:
        raise
    except KafkaError as error:
        print(f"\nError: {error.message}")
        failures = dict.fromkeys(args.topic, error)
    rows = [
        (name, f"Error: {failures[name].message}" if name in failures else "Successful") for name in set(args.topic)
    ]
    print_table([("TOPIC", "STATUS"), *sorted(rows)], (15, 0))


_RUN: Final[dict[str, Callable[[Client, argparse.Namespace], None]]] = {
    "list": _list,
    "describe": _describe,
    "delete": _delete,
    "reset-offsets": _reset_offsets,
    "delete-offsets": _delete_offsets,
}
