"""`kafka-get-offsets`: prints the earliest or latest offsets of partitions, or their offsets at a timestamp."""

from __future__ import annotations

import argparse
import re
import sys
from collections.abc import Container, Sequence
from typing import Final

from klamm.cli.kafka_tools.options import CONNECTION_OPTIONS, ToolError, ToolParser, connect, topic_pattern
from klamm.client.offsets import list_offsets
from klamm.client.topics import list_topics
from klamm.kproto.errors import KafkaError, ProtocolError

_TIMES: Final = ("latest", "earliest", "max-timestamp", "earliest-local", "latest-tiered", "earliest-pending-upload")
"""The names of the special ListOffsets timestamps, in order: "latest" is -1, "earliest" is -2, and so on."""
OPTIONS: Final = {
    **CONNECTION_OPTIONS,
    "topic": ("REGEX", "the topics (default: all)"),
    "partitions": ("LIST", "their partitions, separated by commas (default: all)"),
    "topic-partitions": ("LIST", "topics with a partition or an end-exclusive range, as in orders:0,pay.*:2-5"),
    "time": ("TIME", f"ms since 1970, or {', '.join(_TIMES)} (default: latest)"),
    "exclude-internal-topics": (None, "leave internal topics out"),
    "broker-list": ("HOST:PORT", "the same as --bootstrap-server, as before Kafka 4"),
}
_ALL: Final = range(1 << 31)


def run(name: str, arguments: Sequence[str]) -> int:
    parser = ToolParser(name, "An interactive shell for getting topic-partition offsets.", OPTIONS)
    args = parser.parse(arguments)
    try:
        rules, timestamp = _rules(args), _timestamp(args.time or "latest")
        with connect(name, args.bootstrap_server or args.broker_list, args.command_config) as client:
            partitions = [
                (topic.name, one.index)
                for topic in client.run(list_topics())
                if not (topic.is_internal and args.exclude_internal_topics)
                for one in topic.partitions
                if any(pattern.fullmatch(topic.name) and one.index in indexes for pattern, indexes in rules)
            ]
            if not partitions:
                raise ToolError("Could not match any topic-partitions with the specified filters")
            client.on_warning = None  # like Kafka's tool, this one names each skipped partition below
            offsets = client.run(list_offsets(partitions, timestamp, is_partial=True))
    except (ToolError, KafkaError, ProtocolError) as error:
        print(f"Error occurred: {getattr(error, 'message', error)}", file=sys.stderr)
        return 1
    for topic_name, index in partitions:
        if (topic_name, index) not in offsets:
            print(f"Skip getting offsets for topic-partition {topic_name}-{index}: it cannot be read", file=sys.stderr)
        elif (offset := offsets[topic_name, index].offset) >= 0:
            print(f"{topic_name}:{index}:{offset}")
    return 0


def _timestamp(text: str) -> int:
    if text in _TIMES:
        return -1 - _TIMES.index(text)
    if not re.fullmatch("-?[0-9]{1,18}", text):
        names = " / ".join(f"{-number} or {name}" for number, name in enumerate(_TIMES, 1))
        raise ToolError(f"Malformed time argument {text}. Please use {names}, or a specified long format timestamp")
    return int(text)


def _rules(args: argparse.Namespace) -> list[tuple[re.Pattern[str], Container[int]]]:
    """Parse the topic and partition options into (topic pattern, partitions) pairs."""
    if args.topic_partitions is None:
        if not re.fullmatch("([0-9]{1,9}(,[0-9]{1,9})*)?", args.partitions or ""):
            expected = "--partitions expects a comma separated list of numeric partition ids"
            raise ToolError(f"{expected}, but received: {args.partitions}")
        indexes = {int(number) for number in args.partitions.split(",")} if args.partitions else _ALL
        return [(topic_pattern(args.topic or ".*"), indexes)]
    if args.topic is not None or args.partitions is not None:
        raise ToolError("--topic-partitions cannot be used with --topic or --partitions")
    rules: list[tuple[re.Pattern[str], Container[int]]] = []
    for rule in args.topic_partitions.split(","):
        parts = re.fullmatch("([^:]*)(?::(?:([0-9]{0,9})|([0-9]{0,9})-([0-9]{0,9})))?", rule)
        if parts is None:
            raise ToolError(f"Invalid rule specification: {rule}")
        topic, only, low, stop = parts.groups()
        rules.append(
            (topic_pattern(topic or ".*"), [int(only)] if only else range(int(low or 0), int(stop or _ALL.stop)))
        )
    return rules
