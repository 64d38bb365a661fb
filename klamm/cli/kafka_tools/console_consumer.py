"""`kafka-console-consumer`: prints the records of topics."""

from __future__ import annotations

import argparse
import re
import sys
import time
from collections.abc import Sequence
from typing import Final

from klamm.cli.kafka_tools.options import (
    CONNECTION_OPTIONS,
    ToolError,
    ToolParser,
    client_properties,
    connect,
    topic_pattern,
)
from klamm.cli.kafka_tools.record_text import (
    PRINT_OPTIONS,
    RecordText,
    check_print_options,
    printer_of,
    text_properties,
)
from klamm.client.blocking import Client, failure_text
from klamm.client.consumer import Consumer
from klamm.client.offsets import Position, log_ranges
from klamm.client.routing import partitions_of
from klamm.client.topics import list_topics
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.system.durations import parse_java_duration_ms

OPTIONS: Final = {
    **CONNECTION_OPTIONS,
    "topic": ("TOPIC", "the topic"),
    "include": ("REGEX", "topics that match a regular expression"),
    "from-beginning": (None, "start with the first record, unless the group has committed offsets"),
    "partition": ("N", "only this partition"),
    "offset": ("OFFSET", "with --partition: where to start: a number, earliest or latest"),
    "group": ("ID", "the consumer group; without it, no group is used"),
    "isolation-level": ("LEVEL", "read_uncommitted (default) or read_committed"),
    **PRINT_OPTIONS,
    "command-property": (
        "KEY=VALUE...",
        "a client setting: group.id, auto.offset.reset, enable.auto.commit, isolation.level",
    ),
    "consumer-property": ("KEY=VALUE...", "the same as --command-property"),
    "consumer.config": ("FILE", "the same as --command-config"),
    "skip-message-on-error": (None, "has no effect"),
}


def run(name: str, arguments: Sequence[str]) -> int:
    text = "This tool helps to read data from Kafka topics and outputs it to standard output."
    parser = ToolParser(name, text, OPTIONS)
    args = parser.parse(arguments)
    _check(parser, args)
    printer = None
    try:
        printer = printer_of(args, RecordText(text_properties(args)).of)
        settings = client_properties(args.command_property + args.consumer_property, args.command_config)
        with connect(name, args.bootstrap_server, args.command_config, settings) as client:
            return printer.run(client, _consumer(client, args, settings))
    except (ValueError, KafkaError, ProtocolError) as error:
        print(failure_text(error), file=sys.stderr)
        return 1
    finally:
        print(f"Processed a total of {printer.count if printer else 0} messages", file=sys.stderr)


def _check(parser: ToolParser, args: argparse.Namespace) -> None:
    parser.require(args, "bootstrap-server")
    if (args.topic is None) is (args.include is None):
        parser.error("Exactly one of the following arguments is required: [topic], [include]")
    if args.offset is not None and args.partition is None:
        parser.error("The partition is required when offset is specified.")
    if args.partition is not None and args.topic is None:
        parser.error("The topic is required when partition is specified.")
    if args.offset is not None and not re.fullmatch(r"earliest|latest|\d+", args.offset):
        parser.error(
            f"The provided offset value '{args.offset}' is incorrect. Valid values are 'earliest', 'latest', or a "
            "non-negative long."
        )
    if args.partition is not None and not args.partition.isdecimal():
        parser.error(f"Cannot parse argument '{args.partition}' of option partition")
    check_print_options(parser, args)
    args.command_config = args.command_config or getattr(args, "consumer.config")


def _consumer(client: Client, args: argparse.Namespace, settings: dict[str, str]) -> Consumer:
    level = args.isolation_level or settings.get("isolation.level", "read_uncommitted")
    is_committed = level.lower() == "read_committed"
    group_id = args.group or settings.get("group.id")
    if group_id != settings.get("group.id", group_id):
        raise ToolError(f"--group {group_id} and group.id={settings['group.id']} do not match: remove one")
    topics = [args.topic] if args.topic else _matching(client, args.include)
    indexes = [] if args.partition is None else [int(args.partition)]
    partitions = client.run(partitions_of(topics, indexes, is_creating=True))
    start = (
        Position("earliest") if args.from_beginning else _reset_position(settings.get("auto.offset.reset", "latest"))
    )
    if args.offset in ("earliest", "latest"):
        start = Position(args.offset)
    elif args.offset is not None:
        # If the offset is outside the log, Kafka's consumer falls back to auto.offset.reset.
        ((first_offset, end_offset),) = client.run(log_ranges(partitions)).values()
        if first_offset <= int(args.offset) <= end_offset:
            start = Position("offset", int(args.offset))
    return Consumer(
        topics,
        start,
        group_id=None if indexes else group_id,
        indexes=indexes,
        is_committed=is_committed,
        commits=settings.get("enable.auto.commit", "true").lower() != "false",
        warns_of_positions=False,  # Kafka's tool applies auto.offset.reset silently
    )


def _reset_position(reset: str) -> Position:
    """Return where a consumer without committed offsets starts, by its `auto.offset.reset`. Raises ToolError."""
    kind, _, duration = reset.strip().partition(":")
    if kind == "by_duration":
        age_ms = parse_java_duration_ms(duration)
        if age_ms is None or age_ms < 0:
            raise ToolError(f"auto.offset.reset={reset} needs a duration in ISO 8601, such as by_duration:PT30M")
        return Position("time", max(int(time.time() * 1000) - age_ms, 0))
    if kind not in ("earliest", "latest", "none"):
        raise ToolError(
            f"Invalid value {reset} for configuration auto.offset.reset: The value must be either 'earliest', "
            "'latest', 'none' or of the format 'by_duration:<PnDTnHnMn.nS.>'."
        )
    if kind == "none":
        print(f"auto.offset.reset={reset} is not supported, so latest is used", file=sys.stderr)
    return Position("earliest" if kind == "earliest" else "latest")


def _matching(client: Client, pattern: str) -> list[str]:
    matching = topic_pattern(pattern)
    names = [topic.name for topic in client.run(list_topics()) if not topic.is_internal]
    return sorted(name for name in names if matching.fullmatch(name))
