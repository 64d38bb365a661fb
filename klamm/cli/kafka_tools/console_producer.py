"""`kafka-console-producer`: produces a record for each line of the standard input."""

from __future__ import annotations

import argparse
import random
import re
import sys
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import chain
from typing import Final

from klamm.cli.kafka_tools.options import (
    CONNECTION_OPTIONS,
    ToolError,
    ToolParser,
    client_properties,
    connect,
    properties,
)
from klamm.cli.record_streams import LineProducer, input_chunks, split_lines
from klamm.client.blocking import failure_text
from klamm.client.producing import NewRecord, Producer
from klamm.client.routing import find_topic
from klamm.kproto.compression import UnknownCompression, codec_id
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.kproto.records import Headers

_WITHOUT_EFFECT: Final = (
    "batch-size", "timeout", "max-memory-bytes", "max-partition-memory-bytes", "message-send-max-retries",
    "metadata-expiry-ms", "request-timeout-ms", "retry-backoff-ms", "socket-buffer-size",
)  # fmt: skip
"""Buffer and retry options of Kafka's producer, which are accepted and ignored."""
OPTIONS: Final = {
    **CONNECTION_OPTIONS,
    "topic": ("TOPIC", "the topic"),
    "compression-codec": ("[CODEC]", "none, gzip (default), snappy, lz4 or zstd"),
    "request-required-acks": ("ACKS", "-1 or all: wait for all in-sync replicas (default), 1: for the leader"),
    "reader-property": (
        "KEY=VALUE...",
        "how to read lines: parse.key, key.separator, parse.headers, null.marker, ...",
    ),
    "property": ("KEY=VALUE...", "the same as --reader-property"),
    "reader-config": ("FILE", "a properties file with reader properties"),
    "command-property": ("KEY=VALUE...", "a client setting, such as acks, compression.type or security.protocol"),
    "producer-property": ("KEY=VALUE...", "the same as --command-property"),
    "producer.config": ("FILE", "the same as --command-config"),
    "broker-list": ("HOST:PORT", "the same as --bootstrap-server, as before Kafka 4"),
    "sync": (None, "has no effect"),
    **dict.fromkeys(_WITHOUT_EFFECT, ("N", "has no effect")),
    "max-block-ms": ("MS", "how long to wait for the topic (default: 60000)"),
}
_IGNORES_KEYS: Final = {
    "": False,
    "org.apache.kafka.clients.producer.internals.DefaultPartitioner": False,
    "org.apache.kafka.clients.producer.RoundRobinPartitioner": True,
    "org.apache.kafka.clients.producer.UniformStickyPartitioner": True,
}
"""Kafka's own partitioners, of this and earlier releases."""
_LINE_END: Final = rb"\r\n|\r(?!\Z)|\n"
r"""The regex for a line end. It does not match a \r at the end of a chunk, because the next chunk may begin with \n."""


@dataclass
class LineFormat:
    """The reader properties that say how to split a line into headers, key and value."""

    has_key: bool
    key_separator: bytes
    has_headers: bool
    headers_delimiter: bytes
    headers_separator: re.Pattern[bytes]
    headers_key_separator: bytes
    null_marker: bytes | None
    is_lenient: bool

    @classmethod
    def of(cls, settings: Mapping[str, str]) -> LineFormat:
        def text(name: str, default: str) -> bytes:
            return settings.get(name, default).encode()

        return cls(
            settings.get("parse.key", "").lower() == "true",
            text("key.separator", "\t"),
            settings.get("parse.headers", "").lower() == "true",
            text("headers.delimiter", "\t"),
            _separator_pattern(text("headers.separator", ",")),
            text("headers.key.separator", ":"),
            text("null.marker", "") if "null.marker" in settings else None,
            settings.get("ignore.error", "").lower() == "true",
        )

    def record(self, line: bytes, number: int) -> NewRecord:
        """Parse a line into a record. Raises ToolError."""
        headers, key = None, None
        if self.has_headers:
            headers, line = self._split(line, self.headers_delimiter, "headers delimiter", number)
        if self.has_key:
            key, line = self._split(line, self.key_separator, "key separator", number)
        return NewRecord(None, self._or_null(key), self._or_null(line), self._headers(self._or_null(headers), number))

    def in_turns(self, partition_count: int, line: bytes, number: int) -> NewRecord:
        """Parse a line into a record for the next partition, whatever its key."""
        return self.record(line, number)._replace(partition=(number - 1) % partition_count)

    def _headers(self, text: bytes | None, number: int) -> Headers:
        entries = self.headers_separator.split(text or b"")
        while entries and not entries[-1]:  # as Java's `split` does
            entries.pop()
        headers: list[tuple[str, bytes | None]] = []
        for entry in entries:
            name, value = self._split(entry, self.headers_key_separator, "header key separator", number)
            if name is None:
                headers.append((entry.decode(errors="replace"), None))
            else:
                headers.append((name.decode(errors="replace"), self._or_null(value)))
        return tuple(headers)

    def _split(self, text: bytes, separator: bytes, what: str, number: int) -> tuple[bytes | None, bytes]:
        """Split `text` at the first separator. If there is none, and errors are ignored, return None and `text`."""
        before, separator, after = text.partition(separator)
        if separator:
            return before, after
        if self.is_lenient:
            return None, text
        raise ToolError(f"No {what} found on line number {number}: '{text.decode(errors='replace')}'")

    def _or_null(self, text: bytes | None) -> bytes | None:
        return None if text == self.null_marker else text


def _separator_pattern(text: bytes) -> re.Pattern[bytes]:
    """Compile `headers.separator`, which Kafka takes as a regex. A lone sign such as `|` is taken literally."""
    try:
        return re.compile(text if b"\\" in text or text.startswith(b"[") else re.escape(text))
    except re.error:
        return re.compile(re.escape(text))


def run(name: str, arguments: Sequence[str]) -> int:
    text = "This tool helps to read data from standard input and publish it to Kafka."
    parser = ToolParser(name, text, OPTIONS)
    args = parser.parse(arguments)
    args.bootstrap_server = args.bootstrap_server or args.broker_list
    args.command_config = args.command_config or getattr(args, "producer.config")
    parser.require(args, "bootstrap-server", "topic")
    try:
        form = LineFormat.of(properties(args.reader_property + args.property, args.reader_config))
        settings = client_properties(args.command_property + args.producer_property, args.command_config)
        (acks, compression), ignores_keys = _settings(args, settings), _ignores_keys(settings)
        with connect(name, args.bootstrap_server, args.command_config, settings) as client:
            client.retry_s = int(args.max_block_ms or 60_000) / 1000
            lines = split_lines(_prompted(), _LINE_END)
            if first := next(lines, None):  # without input, no topic is created
                count = len(client.run(find_topic(args.topic, is_creating=True)).leaders)
                producer = Producer(args.topic, random.getrandbits(31), acks=acks, compression=compression)
                if acks == -1:
                    client.run(producer.make_idempotent())
                line_producer = LineProducer(
                    client, producer, partial(form.in_turns, count) if ignores_keys else form.record
                )
                for part in chain([first], lines):
                    line_producer.send(part)
        return 0
    except (ValueError, KafkaError, ProtocolError, OSError) as error:
        print(failure_text(error), file=sys.stderr)
        return 1


def _ignores_keys(settings: Mapping[str, str]) -> bool:
    """Return whether the settings choose a partitioner that does not hash keys. Raises ToolError for the user's own."""
    if (name := settings.get("partitioner.class", "")) not in _IGNORES_KEYS:
        raise ToolError(f"Invalid value {name} for configuration partitioner.class: Class {name} could not be found.")
    return _IGNORES_KEYS[name] or (not name and settings.get("partitioner.ignore.keys", "").lower() == "true")


def _settings(args: argparse.Namespace, settings: Mapping[str, str]) -> tuple[int, int]:
    """Return the `acks` value and the compression codec id."""
    acks = args.request_required_acks or settings.get("acks", "all")
    if acks not in ("all", "-1", "0", "1"):
        raise ToolError(f"Invalid value {acks} for configuration acks: String must be one of: all, -1, 0, 1")
    codec = (
        settings.get("compression.type", "none") if args.compression_codec is None else args.compression_codec or "gzip"
    )
    try:
        # Treat acks=0 as acks=1, because without a response the tool would not notice errors.
        return -1 if acks in ("all", "-1") else 1, codec_id(codec)
    except UnknownCompression:
        raise ToolError(f"Unknown compression name: {codec}") from None


def _prompted() -> Iterator[bytes]:
    """Yield standard input in chunks. If standard input is a terminal, print a prompt before each chunk."""
    prompt = ">" if sys.stdin.isatty() else ""
    print(prompt, end="", flush=True)
    for chunk in input_chunks():
        yield chunk
        print(prompt, end="", flush=True)
