"""The parts of `kafka-consumer-groups` that change offsets: `--reset-offsets` and `--delete-offsets`.

`kafka-share-groups` uses the same positions and tables.
"""

from __future__ import annotations

import argparse
import csv
import time
from collections.abc import Iterable, Sequence
from typing import Final

from klamm.cli.kafka_tools.options import ToolError, exception_name, integer
from klamm.client import groups
from klamm.client.blocking import Client, ConnectionFailed
from klamm.client.offsets import Position, list_offsets
from klamm.client.positions import parse_time
from klamm.client.routing import NoSuchPartition, partitions_of
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.request import TopicPartition
from klamm.system.durations import parse_java_duration_ms
from klamm.system.humanize import table_lines
from klamm.system.text_files import AS_LATIN_1, read_text

SCENARIOS: Final = {
    "to-earliest": (None, "with --reset-offsets: to the start of the log"),
    "to-latest": (None, "to the end of the log"),
    "to-current": (None, "to the committed offset"),
    "to-offset": ("OFFSET", "to this offset"),
    "shift-by": ("N", "by N records, back if it is negative"),
    "to-datetime": ("TIME", "to a time such as 2026-12-24T18:00:00.000"),
    "by-duration": ("DURATION", "to some time ago, such as PT1H30M or P7D"),
    "from-file": ("FILE", "to the offsets in a file of --export"),
}


def reset_offsets(client: Client, args: argparse.Namespace, group_ids: Sequence[str]) -> None:
    """Run `--reset-offsets`.

    Raises ToolError for invalid options, and KafkaError if a request fails. The two are distinct because Kafka's tool
    still exits with status 0 after a failed request.
    """
    rows = []
    for group_id in group_ids:
        state, committed = _state(client, group_id)
        if state != "Empty":
            reason = f"can only be reset if the group '{group_id}' is inactive, but the current state is {state}."
            print(f"\nError: Assignments {reason}")
            continue
        positions = new_positions(client, args, group_id, committed)
        moved = client.run(groups.reset_offsets(group_id, positions, is_preview=not args.execute))
        rows += [(group_id, *partition, offset) for partition, (_, offset) in sorted(moved.items())]
    print_new_offsets(args, rows)


def print_new_offsets(args: argparse.Namespace, rows: Sequence[tuple[str, str, int, int]]) -> None:
    """Print the group, topic, partition and new offset of each row, as a table or as CSV."""
    if args.export:
        print("".join(",".join(map(_csv_cell, row[len(args.group) == 1 :])) + "\n" for row in rows))
    else:
        print_table([("GROUP", "TOPIC", "PARTITION", "NEW-OFFSET"), *rows], (15, 15, 10, 0))


def _state(client: Client, group_id: str) -> tuple[str, list[TopicPartition]]:
    """Return the group's state and the partitions for which it has committed offsets."""
    try:
        group = client.run(groups.describe_group(group_id))
    except KafkaError as error:
        if error.code != errors.GROUP_ID_NOT_FOUND:
            raise
        return "Empty", []
    if group.type not in (groups.CONSUMER, groups.CLASSIC):
        raise KafkaError(errors.GROUP_ID_NOT_FOUND, f"Group {group_id} is not a consumer group.")
    return group.state, client.run(groups.committed_partitions(group_id, group.type))


def new_positions(
    client: Client, args: argparse.Namespace, group_id: str, committed: list[TopicPartition]
) -> dict[TopicPartition, Position]:
    """Return where the options move a group, which has offsets in the partitions `committed`."""
    if args.from_file:
        return _from_file(args, group_id)
    if not args.topic and not args.all_topics:
        raise ToolError("One of the reset scopes should be defined: --all-topics, --topic.")
    position = _position(args)
    partitions = committed if args.all_topics else [one for text in args.topic for one in _named(client, text)]
    try:
        existing = client.run(partitions_of({name for name, _ in partitions}))
    except NoSuchPartition as error:
        raise KafkaError(error.code) from None
    if missing := [f"{name}-{index}" for name, index in sorted(set(partitions) - set(existing))]:
        raise KafkaError(errors.UNKNOWN_TOPIC_OR_PARTITION, f'The partitions "{",".join(missing)}" do not exist')
    uncommitted = set(partitions) - set(committed)
    if args.shift_by and uncommitted:
        name, index = min(uncommitted)
        raise ToolError(f"Cannot shift offset for partition {name}-{index} since there is no current committed offset")
    if position.kind == "time":
        for (name, index), first in sorted(client.run(list_offsets(partitions, max(position.value, 0))).items()):
            if first.offset < 0:
                print(f"\nWarn: Partition {index} from topic {name} is empty. Falling back to latest known offset.")
    return dict.fromkeys(partitions, position)


def _position(args: argparse.Namespace) -> Position:
    if args.to_offset:
        return Position("offset", integer(args.to_offset, "to-offset"))
    if args.shift_by or args.to_current:
        return Position("shift", integer(args.shift_by or "0", "shift-by"))
    if args.by_duration:
        age_ms = parse_java_duration_ms(args.by_duration)
        if age_ms is None:
            raise KafkaError(errors.INVALID_REQUEST, "Text cannot be parsed to a Duration")
        return Position("time", max(int(time.time() * 1000) - age_ms, 0))
    if args.to_datetime:
        reason = (
            "java.text.ParseException: Error parsing timestamp. It does not contain a 'T' according to ISO8601 format"
        )
        if "T" not in args.to_datetime:
            raise KafkaError(errors.INVALID_REQUEST, reason)
        try:
            return Position("time", parse_time(args.to_datetime))
        except ValueError:
            raise KafkaError(errors.INVALID_REQUEST, f'Unparseable date: "{args.to_datetime}"') from None
    return Position("earliest" if args.to_earliest else "latest")


def _from_file(args: argparse.Namespace, group_id: str) -> dict[TopicPartition, Position]:
    """Read the group's new offsets from a CSV file with lines of the form `[group,]topic,partition,offset`."""
    try:
        rows = [row for row in csv.reader(read_text(args.from_file, errors=AS_LATIN_1).splitlines()) if row]
        if any(len(row) not in (3, 4) for row in rows):
            raise ValueError("a line must have topic, partition and offset")
        own = [row[-3:] for row in rows if len(row) == 3 or row[0] == group_id]
        positions = {(name, int(index)): Position("offset", int(offset)) for name, index, offset in own}
        if any(position.value < 0 for position in positions.values()):
            raise ValueError("Invalid negative offset")
    except (OSError, ValueError, csv.Error) as error:
        raise ToolError(f"--from-file {args.from_file}: {getattr(error, 'strerror', error)}") from None
    if not positions:
        print(f"\nError: No reset plan for group {group_id} found")
    return positions


def _csv_cell(value: object) -> str:
    """Format a CSV cell.

    Like Kafka's tool, quote the cell if it has more than 24 characters, or a character below `-` in ASCII.
    """
    text = str(value)
    return '"' + text.replace('"', '""') + '"' if len(text) > 24 or min(text, default="-") < "-" else text


def delete_offsets(client: Client, args: argparse.Namespace) -> None:
    group_id = args.group[0]
    partitions: list[TopicPartition] = []
    failures: dict[tuple[str, int | str], KafkaError] = {}
    for text in args.topic:
        try:
            partitions += _named(client, text)
        except ConnectionFailed:
            raise
        except KafkaError as error:
            failures[text, "-"] = error
    try:
        refused = client.run(groups.delete_offsets(group_id, partitions))
        title = "\nError: Encountered some partition-level error, see the follow-up details."
        print(title if refused else f"Request succeeded for deleting offsets from group {group_id}.")
    except ConnectionFailed:
        raise
    except KafkaError as error:
        refused = dict.fromkeys(partitions, error)
        print(f"\nError: {error.message}")
    rows: list[Iterable[object]] = [
        (*partition, _status(refused.get(partition))) for partition in sorted(set(partitions))
    ]
    rows += [(*partition, _status(error)) for partition, error in failures.items()]
    print_table([("TOPIC", "PARTITION", "STATUS"), *rows], (15, 10, 15))


def _status(error: KafkaError | None) -> str:
    if error is None:
        return "Successful"
    return f"Error: {exception_name(error.code)}: {errors.info(error.code).message}"


def _named(client: Client, text: str) -> list[TopicPartition]:
    """Return the partitions that `orders` or `orders:0,2` selects."""
    name, colon, numbers = text.partition(":")
    if colon:
        return [(name, integer(number, "topic", 32)) for number in numbers.split(",")]
    try:
        return client.run(partitions_of([name]))
    except NoSuchPartition as error:
        raise KafkaError(error.code) from None


def print_table(rows: Sequence[Iterable[object]], least: Sequence[int]) -> None:
    """Print an empty line and a table. `least` has the minimum width of each column."""
    print("", *table_lines(rows, least, " "), sep="\n")
