"""Formats records for `kafka-console-consumer`, like Kafka's DefaultMessageFormatter."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from klamm.cli.kafka_tools.options import ToolError
from klamm.client.reading import Consumed

_NOT_SUPPORTED: Final = ("print.epoch", "print.delivery", "headers.deserializer")
_SIZES: Final = {"LongDeserializer": 8, "IntegerDeserializer": 4, "ShortDeserializer": 2}
_AS_THEY_ARE: Final = ("StringDeserializer", "ByteArrayDeserializer")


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
    """Formats records according to the formatter properties. The constructor raises ToolError for unsupported ones."""

    def __init__(self, properties: Mapping[str, str]) -> None:
        def is_set(name: str, default: str = "false") -> bool:
            return properties.get(name, default).lower() == "true"

        for name in properties:
            if name in _NOT_SUPPORTED:
                raise ToolError(f"the property {name} is not supported")
        self._key_text = deserializer(properties.get("key.deserializer", _AS_THEY_ARE[0]))
        self._value_text = deserializer(properties.get("value.deserializer", _AS_THEY_ARE[0]))
        self._has_timestamp, self._has_partition = is_set("print.timestamp"), is_set("print.partition")
        self._has_offset, self._has_headers = is_set("print.offset"), is_set("print.headers")
        self._has_key, self._has_value = is_set("print.key"), is_set("print.value", "true")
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
        if self._has_headers:
            headers = (f"{name}:".encode() + (self._null if value is None else value) for name, value in record.headers)
            parts.append(self._headers_separator.join(headers) or b"NO_HEADERS")
        if self._has_key:
            parts.append(self._null if record.key is None else self._key_text(record.key))
        if self._has_value:
            parts.append(self._null if record.value is None else self._value_text(record.value))
        return self._separator.join(parts) + self._line_end
