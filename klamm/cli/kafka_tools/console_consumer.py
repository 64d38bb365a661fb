"""`kafka-console-consumer`: prints the records of topics."""

from __future__ import annotations

import argparse
import re
import signal
import sys
import time
from collections.abc import Sequence
from typing import Final

from klamm.cli.connecting import PAUSE_S, ClusterClient, failure_text
from klamm.cli.group_requests import committed_offsets
from klamm.cli.kafka_tools.options import CONNECTION_OPTIONS, ToolError, ToolParser, connect, properties
from klamm.cli.kafka_tools.record_text import RecordText
from klamm.cli.record_requests import (
    EARLIEST,
    LATEST,
    MOVED,
    FetchedPartition,
    TopicPartition,
    fetch,
    find_leaders,
    find_offsets,
)
from klamm.client.consumer import GroupMember
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.records import CONTROL_ABORT, batches, control_type, iter_records

_OPTIONS: Final = {
    **CONNECTION_OPTIONS,
    "topic": ("TOPIC", "the topic"),
    "include": ("REGEX", "topics that match a regular expression"),
    "from-beginning": (None, "start with the first record, unless the group has committed offsets"),
    "partition": ("N", "only this partition"),
    "offset": ("OFFSET", "with --partition: where to start: a number, earliest or latest"),
    "max-messages": ("N", "end after so many records"),
    "timeout-ms": ("MS", "end when there is no record for so long"),
    "group": ("ID", "the consumer group; without it, no group is used"),
    "isolation-level": ("LEVEL", "read_uncommitted (default) or read_committed"),
    "formatter-property": ("KEY=VALUE...", "what to print: print.key, print.offset, key.separator, ..."),
    "property": ("KEY=VALUE...", "the same"),
    "formatter-config": ("FILE", "a properties file with the same"),
    "command-property": ("KEY=VALUE...", "a setting of the client: group.id, auto.offset.reset, isolation.level"),
    "consumer-property": ("KEY=VALUE...", "the same"),
    "consumer.config": ("FILE", "the same as --command-config"),
    "formatter": ("CLASS", "only Kafka's DefaultMessageFormatter"),
    "key-deserializer": ("CLASS", "Kafka's deserializer for text, bytes, long, integer or short"),
    "value-deserializer": ("CLASS", "the same"),
    "skip-message-on-error": (None, "has no effect"),
}
_WAIT_MS: Final = 500
_COMMIT_S: Final = 5.0


def run(name: str, arguments: Sequence[str]) -> int:
    text = "This tool helps to read data from Kafka topics and outputs it to standard output."
    parser = ToolParser(name, text, _OPTIONS)
    args = parser.parse(arguments)
    _check(parser, args)
    consumer = None
    try:
        with connect(name, args.bootstrap_server, args.command_config) as client:
            consumer = _Consumer(client, args)
            for number in (signal.SIGTERM, signal.SIGINT):
                signal.signal(number, consumer.stop)
            return consumer.run()
    except (ToolError, ValueError, KafkaError, ProtocolError, OSError) as error:
        if isinstance(error, BrokenPipeError):
            raise
        print(failure_text(error), file=sys.stderr)
        return 1
    finally:
        print(f"Processed a total of {consumer.count if consumer else 0} messages", file=sys.stderr)


def _check(parser: ToolParser, args: argparse.Namespace) -> None:
    if args.bootstrap_server is None:
        parser.error('Missing required argument "[bootstrap-server]"')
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
    for option in ("partition", "max_messages", "timeout_ms"):
        text = getattr(args, option)
        if text is not None and not text.isdecimal():
            parser.error(f"Cannot parse argument '{text}' of option {option.replace('_', '-')}")
    if args.formatter is not None and args.formatter.rpartition(".")[2] != "DefaultMessageFormatter":
        parser.error(f"--formatter {args.formatter} is not supported, only DefaultMessageFormatter")
    args.command_config = args.command_config or getattr(args, "consumer.config")


class _Consumer:
    """Reads from the leaders of the partitions in turn. `count`: the number of printed records."""

    def __init__(self, client: ClusterClient, args: argparse.Namespace) -> None:
        settings = properties(args.command_property + args.consumer_property, args.command_config)
        self.count = 0
        self._signal = 0
        self._client = client
        text = properties(args.formatter_property + args.property, args.formatter_config)
        for part in ("key", "value"):
            if (chosen := getattr(args, f"{part}_deserializer")) is not None:
                text[f"{part}.deserializer"] = chosen
        self._text = RecordText(text)
        self._max = int(args.max_messages) if args.max_messages else None
        self._timeout_s = int(args.timeout_ms) / 1000 if args.timeout_ms else None
        level = args.isolation_level or settings.get("isolation.level", "read_uncommitted")
        self._is_committed = level.lower() == "read_committed"
        reset = "earliest" if args.from_beginning else settings.get("auto.offset.reset", "latest")
        self._reset = EARLIEST if reset == "earliest" else LATEST
        group_id = args.group or settings.get("group.id")
        if group_id != settings.get("group.id", group_id):
            raise ToolError(f"--group {group_id} and group.id={settings['group.id']} do not match: remove one")
        self._topics = [args.topic] if args.topic else _matching(client, args.include)
        self._chosen = None if args.partition is None else TopicPartition(args.topic, int(args.partition))
        self._start = args.offset
        self._group_id = group_id if self._chosen is None else None
        self._member = None if self._group_id is None else GroupMember(client, self._group_id, self._topics)
        self._leaders: dict[TopicPartition, int] = {}
        self._positions: dict[TopicPartition, int] = {}
        self._next_commit_s = time.monotonic() + _COMMIT_S

    def stop(self, number: int, _frame: object) -> None:
        """End after the current request: its response must not be taken for that of a later one."""
        self._signal = number

    def run(self) -> int:
        """Print records until a limit is reached or a signal comes. Returns the exit status.

        Raises KafkaError, OSError.
        """
        last_s = time.monotonic()
        self._assign()
        try:
            while not self._signal and (self._max is None or self.count < self._max):
                before = self.count
                self._fetch()
                if self.count > before:
                    last_s = time.monotonic()
                elif self._timeout_s is not None and time.monotonic() - last_s >= self._timeout_s:
                    break
                if self._member is not None:
                    self._keep_membership(self._member)
        finally:
            if self._member is not None:
                self._member.commit(self._positions)
                self._member.leave()
        return 128 + self._signal if self._signal else 0

    def _keep_membership(self, member: GroupMember) -> None:
        if time.monotonic() >= self._next_commit_s:
            self._next_commit_s = time.monotonic() + _COMMIT_S
            member.commit(self._positions)
        if not member.heartbeat():
            member.commit(self._positions)
            self._assign()

    def _assign(self) -> None:
        """Find the partitions to read, and where to start."""
        self._leaders = find_leaders(self._client, self._topics, 60.0)
        if self._chosen is not None:
            partitions = [self._chosen] if self._chosen in self._leaders else []
        else:
            partitions = list(self._leaders) if self._member is None else self._member.join()
        committed = {} if self._group_id is None else committed_offsets(self._client, self._group_id)
        timestamps = dict.fromkeys([one for one in partitions if one not in committed], self._reset)
        if self._start is not None:
            timestamps = dict.fromkeys(timestamps, EARLIEST if self._start == "earliest" else LATEST)
        found = find_offsets(self._client, self._leaders, timestamps)
        if self._start is not None and self._start.isdecimal():
            found = dict.fromkeys(found, int(self._start))
        self._positions = {one: committed.get(one, found.get(one, 0)) for one in partitions}

    def _fetch(self) -> None:
        by_leader: dict[int, dict[TopicPartition, int]] = {}
        for partition, offset in self._positions.items():
            by_leader.setdefault(self._leaders[partition], {})[partition] = offset
        if not by_leader:
            time.sleep(PAUSE_S)
        for node_id, positions in by_leader.items():
            wait_ms = _WAIT_MS // len(by_leader)
            for partition, row in fetch(
                self._client, node_id, positions, wait_ms=wait_ms, is_committed=self._is_committed
            ):
                if row.error_code in MOVED:
                    time.sleep(PAUSE_S)
                    self._leaders = find_leaders(self._client, self._topics, 60.0)
                elif row.error_code == errors.OFFSET_OUT_OF_RANGE:
                    self._positions |= find_offsets(self._client, self._leaders, {partition: self._reset})
                elif row.error_code:
                    raise KafkaError(row.error_code)
                elif row.records:
                    self._print(partition, row)
        sys.stdout.buffer.flush()

    def _print(self, partition: TopicPartition, row: FetchedPartition) -> None:
        aborted = sorted((one.first_offset, one.producer_id) for one in row.aborted_transactions or ())
        skipped: set[int] = set()
        for batch in batches(row.records or b""):
            while aborted and aborted[0][0] <= batch.last_offset:
                skipped.add(aborted.pop(0)[1])
            if batch.is_control:
                if any(control_type(record.key) == CONTROL_ABORT for record in iter_records(batch)):
                    skipped.discard(batch.producer_id)
            elif not (batch.is_transactional and batch.producer_id in skipped):
                for record in iter_records(batch):
                    if record.offset < self._positions[partition]:
                        continue  # the batch begins before the position
                    if self.count == self._max:
                        return
                    sys.stdout.buffer.write(self._text.of(partition.number, batch, record))
                    self.count += 1
                    self._positions[partition] = record.offset + 1
            self._positions[partition] = batch.next_offset


def _matching(client: ClusterClient, pattern: str) -> list[str]:
    try:
        matching = re.compile(pattern.replace(",", "|"))
    except re.error:
        raise ToolError(f"{pattern} is an invalid regex.") from None
    names = [str(row.name) for row in client.metadata(None).topics if not row.is_internal]
    return sorted(name for name in names if matching.fullmatch(name))
