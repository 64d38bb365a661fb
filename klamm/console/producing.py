"""Appends records that are entered in the console."""

from __future__ import annotations

import binascii
import json
from typing import TYPE_CHECKING, Any, Final

from klamm.client.producing import NewRecord, Producer
from klamm.console.errors import ConsoleError
from klamm.kproto.errors import KafkaError

if TYPE_CHECKING:
    from klamm.console.cluster import Cluster
    from klamm.console.parameters import Parameters
    from klamm.console.schemas import Schemas
    from klamm.runtime.steps import Work

Json = dict[str, Any]

_COPIES_MAX: Final = 100_000
_SENT_RECORDS: Final = 2000
_SENT_BYTES: Final = 4 * 1024 * 1024
"""Copies are sent when there are so many."""
_BYTES: Final = {"int": 4, "long": 8}


class Producing:
    def __init__(self, schemas: Schemas) -> None:
        self._schemas = schemas
        self._next = 0

    def produce(self, cluster: Cluster, parameters: Parameters) -> Work[Json]:
        """Append a record, or several copies of it. `{{n}}` in them stands for the number of the copy."""
        chosen = [] if parameters.get("partition") in (None, "") else [parameters.number("partition")]
        topic = cluster.topic(parameters.text("topic"), *chosen)
        copies = parameters.number("copies", 1, 1, _COPIES_MAX)
        headers = yield from self._headers(parameters.get("headers") or [])
        timestamp = parameters.number("timestamp", cluster.broker.kafka_clock.time_ms())
        producer, records, size = Producer(topic.name, 0), list[NewRecord](), 0
        for number in range(copies):
            copy = number if copies > 1 else None  # a record that is sent again can have this text itself
            key = yield from self._data(parameters.get("key"), "key", copy)
            value = yield from self._data(parameters.get("value"), "value", copy)
            index = chosen[0] if chosen else None
            if index is None and key is None:  # copies go to all partitions in turn
                self._next += 1
                index = self._next % len(topic.partitions)
            records.append(NewRecord(index, key, value, headers))
            size += len(key or b"") + len(value or b"")
            if len(records) == _SENT_RECORDS or size >= _SENT_BYTES or number == copies - 1:
                for result in (yield from cluster.run(producer.produce(records, timestamp))):
                    if isinstance(result, KafkaError):
                        raise result
                    last = result
                records, size = [], 0
            elif not number % 50:
                yield
        return {"topic": topic.name, "count": copies, "partition": last.partition, "offset": last.offset}

    def _headers(self, given: Any) -> Work[tuple[tuple[str, bytes | None], ...]]:
        if not isinstance(given, list):
            raise ConsoleError(400, "headers must be a list of pairs")
        headers = []
        for item in given:
            if not isinstance(item, list) or len(item) != 2 or not isinstance(item[0], str):
                raise ConsoleError(400, "a header must be a pair of a name and a value")
            headers.append((item[0], (yield from self._data(item[1], f"header {item[0]}"))))
        return tuple(headers)

    def _data(self, given: Any, name: str, copy: int | None = None) -> Work[bytes | None]:
        """The bytes of `{"format": ..., "text": ...}`, a text, or null."""
        if given is None:
            return None
        if isinstance(given, str):
            given = {"format": "text", "text": given}
        if not isinstance(given, dict) or not isinstance(given.get("text"), str):
            raise ConsoleError(400, f"{name} must be a text, null, or an object with a format and a text")
        kind, text = given.get("format", "text"), given["text"]
        if copy is not None:
            text = text.replace("{{n}}", str(copy))
        if kind == "null":
            return None
        if kind == "schema":
            return (yield from self._with_schema(given, text, name))
        try:
            return _encoded(kind, text)
        except (ValueError, OverflowError) as error:
            raise ConsoleError(400, f"{name} is not {kind}: {error}") from None

    def _with_schema(self, given: Json, text: str, name: str) -> Work[bytes]:
        schema_id = given.get("schema")
        if not isinstance(schema_id, int) or not 0 <= schema_id < 1 << 31:
            raise ConsoleError(400, f"{name}: schema must be the id of a schema")
        if not self._schemas.has_registry:
            raise ConsoleError(400, "there is no Schema Registry; start klamm with --registry")
        self._schemas.forget_missing()
        codec = yield from self._schemas.load(schema_id)
        if codec is None:
            raise ConsoleError(404, f"there is no schema with the id {schema_id}")
        try:
            like = binascii.a2b_base64(given.get("like") or "")[5:]
            return b"\0" + schema_id.to_bytes(4, "big") + codec.write(json.loads(text), like)
        except (ValueError, RecursionError, TypeError) as error:
            raise ConsoleError(400, f"{name} does not match schema {schema_id}: {error}") from None


def _encoded(kind: str, text: str) -> bytes:
    """Raises ValueError."""
    if kind == "text":
        return text.encode("utf-8", "replace")
    if kind == "json":
        json.loads(text)
        return text.encode("utf-8", "replace")
    if kind in _BYTES:
        return int(text).to_bytes(_BYTES[kind], "big", signed=True)
    if kind == "base64":
        return binascii.a2b_base64(text, strict_mode=True)
    if kind == "hex":
        return bytes.fromhex(text)
    raise ConsoleError(400, f"unknown format {kind!r}: use text, json, int, long, base64, hex, schema or null")
