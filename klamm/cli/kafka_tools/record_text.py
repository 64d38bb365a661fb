"""Formats records for the console consumers, like Kafka's DefaultMessageFormatter."""

from __future__ import annotations

import argparse
from collections.abc import Callable, Mapping
from typing import Final

from klamm.cli.kafka_tools.options import ToolError, ToolParser, properties
from klamm.cli.record_streams import RecordPrinter
from klamm.client.reading import Consumed

PRINT_OPTIONS: Final = {
    "max-messages": ("N", "exit after N records"),
    "timeout-ms": ("MS", "exit after this long without a record"),
    "formatter-property": ("KEY=VALUE...", "what to print: print.key, print.offset, key.separator, ..."),
    "property": ("KEY=VALUE...", "the same as --formatter-property"),
    "formatter-config": ("FILE", "a properties file with formatter properties"),
    "formatter": ("CLASS", "only Kafka's DefaultMessageFormatter"),
    "key-deserializer": ("CLASS", "Kafka's deserializer for text, bytes, long, integer or short"),
    "value-deserializer": ("CLASS", "like --key-deserializer, for values"),
}
_NOT_SUPPORTED: Final = ("print.epoch", "headers.deserializer")
_SIZES: Final = {"LongDeserializer": 8, "IntegerDeserializer": 4, "ShortDeserializer": 2}
_AS_THEY_ARE: Final = ("StringDeserializer", "ByteArrayDeserializer")


def check_print_options(parser: ToolParser, args: argparse.Namespace) -> None:
    for option in ("max_messages", "timeout_ms"):
        text = getattr(args, option)
        if text is not None and not text.removeprefix("-").isdecimal():
            parser.error(f"Cannot parse argument '{text}' of option {option.replace('_', '-')}")
    if args.formatter is not None and args.formatter.rpartition(".")[2] != "DefaultMessageFormatter":
        parser.error(f"--formatter {args.formatter} is not supported, only DefaultMessageFormatter")


def text_properties(args: argparse.Namespace) -> dict[str, str]:
    """Return the formatter properties that the options set. Raises ToolError."""
    settings = properties(args.formatter_property + args.property, args.formatter_config)
    for part in ("key", "value"):
        if (chosen := getattr(args, f"{part}_deserializer")) is not None:
            settings[f"{part}.deserializer"] = chosen
    return settings


def printer_of(args: argparse.Namespace, text: Callable[[Consumed], bytes]) -> RecordPrinter:
    """Return the printer. As in Kafka, -1 means no limit on the records, and a negative timeout means none."""
    limit, timeout_ms = int(args.max_messages or -1), int(args.timeout_ms or -1)
    return RecordPrinter(text, None if limit == -1 else max(limit, 0), None if timeout_ms < 0 else timeout_ms / 1000)


def deserializer(class_name: str) -> Callable[[bytes], bytes]:
    """Return a function that formats bytes like the named Kafka deserializer. Raises ToolError."""
    name = class_name.rpartition(".")[2]
    if name in _AS_THEY_ARE:
        return bytes
    size = _SIZES.get(name)
    if size is None:
        known = ", ".join([*_SIZES, *_AS_THEY_ARE])
        raise ToolError(f"the deserializer {class_name} is not supported, only {known}")

    def number(data: bytes) -> bytes:
        if len(data) != size:
            raise ToolError(f"Size of data received by {name} is not {size}")
        return str(int.from_bytes(data, signed=True)).encode()

    return number


class RecordText:
    """Formats records according to the formatter properties. The constructor raises ToolError for unsupported ones.

    `delivery_count` returns how often the current record has been delivered. Only a share consumer has one.
    """

    def __init__(self, properties: Mapping[str, str], delivery_count: Callable[[], int] | None = None) -> None:
        def is_set(name: str, default: str = "false") -> bool:
            return properties.get(name, default).lower() == "true"

        for name in properties:
            if name in _NOT_SUPPORTED or (name == "print.delivery" and delivery_count is None):
                raise ToolError(f"the property {name} is not supported")
        self._key_text = deserializer(properties.get("key.deserializer", _AS_THEY_ARE[0]))
        self._value_text = deserializer(properties.get("value.deserializer", _AS_THEY_ARE[0]))
        self._has_timestamp, self._has_partition = is_set("print.timestamp"), is_set("print.partition")
        self._has_offset, self._has_headers = is_set("print.offset"), is_set("print.headers")
        self._has_key, self._has_value = is_set("print.key"), is_set("print.value", "true")
        self._delivery_count = delivery_count if is_set("print.delivery") else None
        self._separator = properties.get("key.separator", "\t").encode()
        self._line_end = properties.get("line.separator", "\n").encode()
        self._headers_separator = properties.get("headers.separator", ",").encode()
        self._null = properties.get("null.literal", "null").encode()

    def of(self, consumed: Consumed) -> bytes:
        """Format a record, including the line separator."""
        (_, partition), record, is_log_append_time = consumed
        parts = []
        if self._has_timestamp:
            kind = "LogAppendTime" if is_log_append_time else "CreateTime"
            parts.append(b"NO_TIMESTAMP" if record.timestamp < 0 else f"{kind}:{record.timestamp}".encode())
        if self._has_partition:
            parts.append(f"Partition:{partition}".encode())
        if self._has_offset:
            parts.append(f"Offset:{record.offset}".encode())
        if self._delivery_count is not None:
            parts.append(f"Delivery:{self._delivery_count()}".encode())
        if self._has_headers:
            headers = (f"{name}:".encode() + (self._null if value is None else value) for name, value in record.headers)
            parts.append(self._headers_separator.join(headers) or b"NO_HEADERS")
        if self._has_key:
            parts.append(self._null if record.key is None else self._key_text(record.key))
        if self._has_value:
            parts.append(self._null if record.value is None else self._value_text(record.value))
        return self._separator.join(parts) + self._line_end
