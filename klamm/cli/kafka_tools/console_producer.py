"""`kafka-console-producer`: produces a record for each line of the standard input."""

from __future__ import annotations

import argparse
import os
import random
import re
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from klamm.cli.connecting import PAUSE_S, ClusterClient, failure_text
from klamm.cli.kafka_tools.options import CONNECTION_OPTIONS, ToolError, ToolParser, connect, properties
from klamm.cli.record_requests import MOVED, TopicPartition, find_leaders, produce
from klamm.kproto.compression import UnknownCompression, codec_id
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.murmur2 import murmur2
from klamm.kproto.record_encoding import Record
from klamm.kproto.records import build_batch

_WITHOUT_EFFECT: Final = (
    "batch-size", "timeout", "max-memory-bytes", "max-partition-memory-bytes", "message-send-max-retries",
    "metadata-expiry-ms", "request-timeout-ms", "retry-backoff-ms", "socket-buffer-size",
)  # fmt: skip
"""Options for the buffers and retries of Kafka's producer."""
_OPTIONS: Final = {
    **CONNECTION_OPTIONS,
    "topic": ("TOPIC", "the topic"),
    "compression-codec": ("[CODEC]", "none, gzip (default), snappy, lz4 or zstd"),
    "request-required-acks": ("ACKS", "-1 or all: wait for all in-sync replicas (default), 1: for the leader"),
    "reader-property": (
        "KEY=VALUE...",
        "how to read lines: parse.key, key.separator, parse.headers, null.marker, ...",
    ),
    "property": ("KEY=VALUE...", "the same"),
    "reader-config": ("FILE", "a properties file with the same"),
    "command-property": ("KEY=VALUE...", "a setting of the client: acks, compression.type"),
    "producer-property": ("KEY=VALUE...", "the same"),
    "producer.config": ("FILE", "the same as --command-config"),
    "broker-list": ("HOST:PORT", "the same as --bootstrap-server, as before Kafka 4"),
    "sync": (None, "has no effect"),
    **dict.fromkeys(_WITHOUT_EFFECT, ("N", "has no effect")),
    "max-block-ms": ("MS", "how long to wait for the topic (default: 60000)"),
}
_READ_BYTES: Final = 65536
_LINE_END: Final = re.compile(rb"\r\n|\r(?!\Z)|\n")
"""A final \\r can be the first half of \\r\\n."""


@dataclass
class LineFormat:
    """How a line becomes a record."""

    has_key: bool
    key_separator: bytes
    has_headers: bool
    headers_delimiter: bytes
    headers_separator: bytes
    headers_key_separator: bytes
    null_marker: bytes | None
    is_lenient: bool

    @classmethod
    def of(cls, given: Mapping[str, str]) -> LineFormat:
        def text(name: str, default: str) -> bytes:
            return given.get(name, default).encode()

        return cls(
            given.get("parse.key", "").lower() == "true",
            text("key.separator", "\t"),
            given.get("parse.headers", "").lower() == "true",
            text("headers.delimiter", "\t"),
            text("headers.separator", ","),
            text("headers.key.separator", ":"),
            text("null.marker", "") if "null.marker" in given else None,
            given.get("ignore.error", "").lower() == "true",
        )

    def record(self, line: bytes, number: int, timestamp_ms: int) -> Record:
        """The record of a line. Raises ToolError."""
        headers = []
        key = None
        if self.has_headers:
            text, line = self._split(line, self.headers_delimiter, "headers delimiter", number)
            for entry in text.split(self.headers_separator) if text and text != self.null_marker else ():
                name, value = self._split(entry, self.headers_key_separator, "header key separator", number)
                headers.append((name.decode(errors="replace"), self._or_null(value)))
        if self.has_key:
            before, line = self._split(line, self.key_separator, "key separator", number)
            key = self._or_null(before)
        return Record(0, timestamp_ms, key, self._or_null(line), tuple(headers))

    def _split(self, text: bytes, separator: bytes, what: str, number: int) -> tuple[bytes, bytes]:
        before, found, after = text.partition(separator)
        if found:
            return before, after
        if self.is_lenient:
            return self.null_marker or b"", text
        raise ToolError(f"No {what} found on line number {number}: '{text.decode(errors='replace')}'")

    def _or_null(self, text: bytes) -> bytes | None:
        return None if text == self.null_marker else text


def run(name: str, arguments: Sequence[str]) -> int:
    text = "This tool helps to read data from standard input and publish it to Kafka."
    parser = ToolParser(name, text, _OPTIONS)
    args = parser.parse(arguments)
    args.bootstrap_server = args.bootstrap_server or args.broker_list
    args.command_config = args.command_config or getattr(args, "producer.config")
    for option in ("bootstrap_server", "topic"):
        if getattr(args, option) is None:
            parser.error(f'Missing required argument "[{option.replace("_", "-")}]"')
    try:
        form = LineFormat.of(properties(args.reader_property + args.property, args.reader_config))
        acks, compression = _settings(args)
        with connect(name, args.bootstrap_server, args.command_config) as client:
            producer = _Producer(client, args.topic, acks, compression, int(args.max_block_ms or 60_000) / 1000)
            number = 0
            for lines in _lines():
                now_ms = time.time_ns() // 1_000_000
                records = [form.record(line, number + at, now_ms) for at, line in enumerate(lines, 1)]
                number += len(lines)
                producer.send(records)
        return 0
    except (ToolError, ValueError, KafkaError, ProtocolError, OSError) as error:
        print(failure_text(error), file=sys.stderr)
        return 1


def _settings(args: argparse.Namespace) -> tuple[int, int]:
    """Acks and compression."""
    given = properties(args.command_property + args.producer_property, args.command_config)
    acks = args.request_required_acks or given.get("acks", "all")
    if acks not in ("all", "-1", "0", "1"):
        raise ToolError(f"Invalid value {acks} for configuration acks: String must be one of: all, -1, 0, 1")
    codec = (
        given.get("compression.type", "none") if args.compression_codec is None else args.compression_codec or "gzip"
    )
    try:
        # Without a response the tool would not notice a refusal: acks=0 waits for the leader, too.
        return -1 if acks in ("all", "-1") else 1, codec_id(codec)
    except UnknownCompression:
        raise ToolError(f"Unknown compression name: {codec}") from None


def _lines() -> Iterator[list[bytes]]:
    """The lines of the standard input, as many at once as there are."""
    is_terminal = sys.stdin.isatty()
    rest = b""
    while True:
        if is_terminal:
            print(">", end="", flush=True)
        data = os.read(sys.stdin.fileno(), _READ_BYTES)
        if not data:
            if rest:
                yield [rest.removesuffix(b"\r")]
            return
        *lines, rest = _LINE_END.split(rest + data) if b"\n" in data or b"\r" in data else [rest + data]
        if lines:
            yield lines


class _Producer:
    def __init__(self, client: ClusterClient, topic: str, acks: int, compression: int, timeout_s: float) -> None:
        self._client, self._topic, self._acks, self._compression = client, topic, acks, compression
        self._timeout_s = timeout_s
        self._leaders: dict[TopicPartition, int] = {}

    def send(self, records: Sequence[Record]) -> None:
        """Produce records: those with a key to its partition, the others together to any. Raises KafkaError."""
        if not self._leaders:
            self._leaders = find_leaders(self._client, [self._topic], self._timeout_s)
        count = len(self._leaders)
        without_key = random.randrange(count)
        by_partition: dict[int, list[Record]] = {}
        for record in records:
            number = without_key if record.key is None else (murmur2(record.key) & 0x7FFFFFFF) % count
            chosen = by_partition.setdefault(number, [])
            chosen.append(record._replace(offset=len(chosen)))
        for number, chosen in by_partition.items():
            self._send(TopicPartition(self._topic, number), build_batch(chosen, compression=self._compression))

    def _send(self, partition: TopicPartition, batch: bytes) -> None:
        deadline = time.monotonic() + self._timeout_s
        while True:
            try:
                return produce(self._client, self._leaders[partition], partition, batch, self._acks)
            except KafkaError as error:
                if error.code not in MOVED or time.monotonic() >= deadline:
                    raise
            time.sleep(PAUSE_S)
            self._leaders = find_leaders(self._client, [self._topic], self._timeout_s)
