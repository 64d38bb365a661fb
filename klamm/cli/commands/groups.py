"""`klamm groups`: list, describe, move and delete groups of all types."""

from __future__ import annotations

import argparse
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from klamm.cli.allowing import add_allow_argument
from klamm.cli.commands.parts import (
    DRY_RUN,
    POSITIONS,
    Row,
    changing_partitions,
    for_each,
    not_empty,
    now_ms,
    position,
    print_table,
    show,
    subcommands,
    topic_and_partitions,
)
from klamm.cli.commands.parts import run as run
from klamm.cli.connecting import report
from klamm.client import groups
from klamm.client.blocking import Client
from klamm.client.operation import unobserved
from klamm.client.routing import partitions_of
from klamm.findings import Kind
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.request import TopicPartition
from klamm.system.humanize import counted
from klamm.system.plain_text import plain

_EXAMPLES = """\
  klamm groups list --lag
  klamm groups describe shop
  klamm groups describe shop --json | jq '.[].lag'
  klamm groups seek shop --to start
  klamm groups seek shop --to 2h --topic orders:0,1 --dry-run
  klamm groups delete shop"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add = subcommands(parser, _EXAMPLES)
    listing = add("list ls", _list, "list the groups with their types and states")
    listing.add_argument("--lag", action="store_true", help="also show each group's total lag")
    describe = add("describe", _describe, "show the members of groups, and their offsets and lag in each partition")
    describe.add_argument("groups", metavar="GROUP", nargs="*", help="id of a group (default: all)")
    seek = add("seek", _seek, "reset the offsets of a group that has no members")
    seek.add_argument("group", metavar="GROUP", type=not_empty, help="id of a group; with --topic it can be new")
    seek.add_argument(
        "--to", type=position, required=True, metavar="POSITION", help=f"{POSITIONS}; +N or -N offsets from the group's"
    )
    seek.add_argument(
        "-t", "--topic", "--topics", type=topic_and_partitions, action="append", default=[], metavar="TOPIC[:N,N]",
        help="a topic, or some of its partitions; can be repeated (default: where the group has offsets)",
    )  # fmt: skip
    seek.add_argument("--dry-run", action="store_true", help="only show the new offsets")
    for reading in listing, describe, seek:
        add_allow_argument(reading, Kind.INCOMPLETE)
    forget = add("delete-offsets offset-delete", _delete_offsets, "delete the offsets of a group in topics")
    forget.add_argument("group", metavar="GROUP", help="id of a group")
    forget.add_argument("-t", "--topic", action="append", required=True, help="a topic; can be repeated")
    delete = add("delete", _delete, "delete groups without members, and their offsets")
    delete.add_argument("groups", metavar="GROUP", nargs="+", help="id of a group")


def _list(client: Client, args: argparse.Namespace) -> int:
    listed = client.run(groups.list_groups())
    rows: list[Row] = [{"group": one.group_id, "type": one.type, "state": one.state} for one in listed]
    status = 0
    if args.lag:
        described, status = for_each([one.group_id for one in listed], lambda name: _description(client, name))
        lags = {one["group"]: _listed_lag(one) for one in described}
        for one in described:
            has_offsets = any(row["offset"] is not None for row in one["partitions"])
            if has_offsets and one["unknown_lags"]:
                report(f"{one['group']}: {_lag_text(one)}")
        rows = [row | {"lag": lags.get(row["group"])} for row in rows]
    show(args, rows)
    return status


def _listed_lag(description: Row) -> int | None:
    """Return a group's total lag, or None unless it has committed offsets and the lag behind each of them is known."""
    lags = [one["lag"] for one in description["partitions"] if one["offset"] is not None or one["end_offset"] is None]
    total: int | None = description["lag"]
    return total if lags and None not in lags else None


def _describe(client: Client, args: argparse.Namespace) -> int:
    names = args.groups or [group.group_id for group in client.run(groups.list_groups())]
    rows, status = for_each(names, lambda name: _description(client, name))
    if args.json:
        show(args, rows)
        return status
    for row in rows:
        members = counted(len(row["members"]), "member")
        print(plain(f"{row['group']}: {row['type']} group, {row['state']}, {members}, {_lag_text(row)}"))
        print_table([member | {"partitions": len(member["partitions"])} for member in row["members"]], "  ")
        print_table(row["partitions"], "  ")
    return status


def _lag_text(description: Row) -> str:
    lag, unknown_count = description["lag"], description["unknown_lags"]
    if not unknown_count:
        return f"lag {lag}"
    unknown = f"unknown in {counted(unknown_count, 'partition')}"
    return f"lag {unknown}" if lag is None else f"lag {lag}, and {unknown}"


def _description(client: Client, group_id: str) -> Row:
    group = client.run(groups.describe_group(group_id))
    members = [
        {
            "member": member.member_id,
            "instance": member.instance_id,
            "client": member.client_id,
            "host": member.host.removeprefix("/"),
            "partitions": [{"topic": name, "partition": index} for name, index in sorted(member.partitions)],
        }
        for member in sorted(group.members, key=lambda member: member.member_id)
    ]
    lag = client.run(groups.lag_in_topics(group))
    partitions: list[Row] = []
    for one in lag.partitions:
        topic, index = one.partition
        partitions.append(
            {
                "topic": topic,
                "partition": index,
                "offset": one.committed and one.committed.offset,
                "end_offset": one.end,
                "lag": one.lag,
                "member": one.member and one.member.member_id,
            }
        )
    row = {"group": group_id, "type": group.type, "state": group.state, "assignor": group.assignor}
    totals = {"lag": lag.total(counts_deleted=True), "unknown_lags": lag.unknown_count}
    return {**row, "coordinator": group.coordinator, **totals, "members": members, "partitions": partitions}


def _seek(client: Client, args: argparse.Namespace) -> None:
    partitions = [one for name, indexes in args.topic for one in client.run(partitions_of([name], indexes))]
    if not partitions:
        group = client.run(groups.describe_group(args.group))
        partitions = client.run(groups.committed_partitions(args.group, group.type))
        _warn_of_unmoved(client, partitions)
    if not partitions:
        raise ValueError(f"group {args.group} has no offsets: name a topic with --topic")
    seek = client.run(groups.plan_seek(args.group, partitions, args.to, now_ms()))
    for warning in seek.warnings:
        report(warning)
    if args.dry_run:
        report(DRY_RUN)
    else:
        with changing_partitions(len(seek.after)), _naming_members():
            client.run(groups.set_offsets(args.group, seek.group_type, seek.after))
    rows = [
        {"topic": name, "partition": index, "before": seek.before.get((name, index)), "after": offset}
        for (name, index), offset in sorted(seek.after.items())
    ]
    show(args, rows)


def _warn_of_unmoved(client: Client, committed: list[TopicPartition]) -> None:
    """Warn of the partitions in which a group has no offset, although it has one elsewhere in their topic."""
    for name in sorted({name for name, _ in committed}):
        with suppress(KafkaError):  # the seek itself reports a topic that it cannot use
            unmoved = set(client.run(unobserved(partitions_of([name])))).difference(committed)
            if unmoved:
                indexes = ", ".join(str(index) for _, index in sorted(unmoved))
                report(f"these partitions of {name} have no offset, so only --topic would move them: {indexes}")


def _delete_offsets(client: Client, args: argparse.Namespace) -> int:
    group = client.run(groups.describe_group(args.group))
    known = {name for name, _ in client.run(groups.committed_partitions(args.group, group.type))}

    def forget(name: str) -> Row:
        if name not in known:
            raise KafkaError(errors.UNKNOWN_TOPIC_OR_PARTITION, f"group {args.group} has no offsets in this topic")
        with _naming_members():
            client.run(groups.forget_topic(group, name))
        return {"group": args.group, "topic": name}

    rows, status = for_each(args.topic, forget)
    show(args, rows, "{group}: offsets in {topic} deleted")
    return status


def _delete(client: Client, args: argparse.Namespace) -> int:
    def delete(group_id: str) -> Row:
        with _naming_members():
            client.run(groups.delete_group(group_id))
        return {"group": group_id}

    rows, status = for_each(args.groups, delete)
    show(args, rows, "{group}: deleted")
    return status


@contextmanager
def _naming_members() -> Iterator[None]:
    """Replace errors such as UNKNOWN_MEMBER_ID with an error that names the cause: the group has active members."""
    try:
        yield
    except KafkaError as error:
        if error.code not in groups.HAS_MEMBERS:
            raise
        raise KafkaError(errors.NON_EMPTY_GROUP, "the group has members: stop them first") from None
