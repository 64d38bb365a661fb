"""Appends records that are entered in the console."""

from __future__ import annotations

import binascii
import json
from typing import TYPE_CHECKING, Any, Final

from klamm.console.errors import ConsoleError, check
from klamm.kproto import errors
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.murmur2 import murmur2
from klamm.kproto.records import Record, build_batch

if TYPE_CHECKING:
    from klamm.console.cluster import Cluster
    from klamm.console.parameters import Parameters
    from klamm.console.schemas import Schemas
    from klamm.metadata.image.topics import TopicImage
    from klamm.runtime.steps import Work

Json = dict[str, Any]

_TIMEOUT_MS: Final = 10_000
_COPIES_MAX: Final = 100_000
_BATCH_RECORDS: Final = 500
_BATCH_BYTES: Final = 256 * 1024
_TOO_LARGE: Final = frozenset({errors.MESSAGE_TOO_LARGE, errors.RECORD_LIST_TOO_LARGE})
_BYTES: Final = {"int": 4, "long": 8}


class Producing:
    def __init__(self, cluster: Cluster, schemas: Schemas) -> None:
        self._cluster, self._schemas = cluster, schemas
        self._next = 0

    def produce(self, parameters: Parameters) -> Work[Json]:
        """Append a record, or several copies of it. `{{n}}` in them stands for the number of the copy."""
        cluster = self._cluster.for_user(parameters.request)
        topic = cluster.topic(parameters.text("topic"))
        copies = parameters.number("copies", 1, 1, _COPIES_MAX)
        wanted = parameters.get("partition")
        if wanted not in (None, "") and parameters.number("partition") not in topic.partitions:
            raise ConsoleError(404, f"topic {topic.name} has no partition {wanted}")
        headers = yield from self._headers(parameters.get("headers") or [])
        timestamp = parameters.number("timestamp", self._cluster.broker.clock.time_ms())
        batches: dict[int, list[Record]] = {}
        last: Json = {}
        for number in range(copies):
            copy = number if copies > 1 else None  # a record that is sent again can have this text itself
            key = yield from self._data(parameters.get("key"), "key", copy)
            value = yield from self._data(parameters.get("value"), "value", copy)
            index = self._partition(topic, key) if wanted in (None, "") else parameters.number("partition")
            batch = batches.setdefault(index, [])
            batch.append(Record(len(batch), timestamp, key, value, headers))
            if len(batch) == _BATCH_RECORDS or len(batch) * _size(batch[-1]) >= _BATCH_BYTES:
                last = yield from _append(cluster, topic, index, batches.pop(index))
            elif not number % 50:
                yield
        for index, batch in batches.items():
            last = yield from _append(cluster, topic, index, batch)
        return {"topic": topic.name, "count": copies, **last}

    def _partition(self, topic: TopicImage, key: bytes | None) -> int:
        """That of the key, as for Kafka's clients; without a key the next one."""
        if key is not None:
            return (murmur2(key) & 0x7FFFFFFF) % len(topic.partitions)
        self._next += 1
        return self._next % len(topic.partitions)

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


def _append(cluster: Cluster, topic: TopicImage, index: int, records: list[Record]) -> Work[Json]:
    data_class = ProduceRequest.TopicProduceData
    batch = memoryview(bytearray(build_batch(records)))
    data = data_class(
        name=topic.name,
        topic_id=topic.topic_id,
        partition_data=[data_class.PartitionProduceData(index=index, records=batch)],
    )
    request = ProduceRequest(transactional_id=None, acks=-1, timeout_ms=_TIMEOUT_MS, topic_data=[data])
    response = yield from cluster.ask(topic.partitions[index].leader, request)
    result = response.responses[0].partition_responses[0]
    if result.error_code in _TOO_LARGE and len(records) > 1:  # each record may still be allowed
        middle = len(records) // 2
        yield from _append(cluster, topic, index, records[:middle])
        rest = [record._replace(offset=number) for number, record in enumerate(records[middle:])]
        return (yield from _append(cluster, topic, index, rest))
    check(result.error_code, result.error_message)
    return {"partition": index, "offset": result.base_offset + len(records) - 1}


def _size(record: Record) -> int:
    headers = sum(len(name) + len(value or b"") for name, value in record.headers)
    return len(record.key or b"") + len(record.value or b"") + headers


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
