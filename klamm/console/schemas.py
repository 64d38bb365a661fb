"""The schemas of record keys and values, from the Schema Registry of this broker."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final, NamedTuple
from urllib.parse import quote

from klamm.console.avro_data import read_avro, write_avro
from klamm.console.errors import ConsoleError
from klamm.console.protobuf_data import ProtobufCodec
from klamm.http.message import Request
from klamm.runtime.reply import Reply
from klamm.runtime.steps import waited
from klamm.schemas.avro.kind import AvroText
from klamm.schemas.parsed import InvalidSchemaError, ParsedSchema, Referenced
from klamm.schemas.protobuf.kind import ProtobufSchema

if TYPE_CHECKING:
    from klamm.http.message import Handler
    from klamm.runtime.runtime import Runtime
    from klamm.runtime.steps import Work

PREFIX_BYTES: Final = 5
"""A zero byte and the id of the schema."""
_CACHED_MAX: Final = 500
_LARGE_BYTES: Final = 16384
"""Larger values are decoded on a thread."""
_TEXTS_MAX: Final = 4


class UnknownSchemaError(Exception):
    """`schemas.prepare` must load the schema first, or decode `data`."""

    def __init__(self, schema_id: int, data: bytes | None = None) -> None:
        super().__init__(schema_id)
        self.schema_id, self.data = schema_id, data


def compact(value: Any) -> str:
    return json.dumps(value, ensure_ascii=False, separators=(", ", ": "))


class SchemaCodec(NamedTuple):
    """Converts between values and JSON, both without the prefix. `read` and `write` raise ValueError.

    `write(value, like)` gets the value that is replaced, as that of Protobuf names the message.
    """

    kind: str
    read: Callable[[bytes], Any]
    write: Callable[[Any, bytes], bytes]


class Schemas:
    """`registry` None: there is none, so values are shown as bytes."""

    def __init__(self, registry: Handler | None, runtime: Runtime) -> None:
        self._registry = registry
        self._known: dict[int, SchemaCodec | None] = {}
        self._runtime = runtime
        self._texts: dict[bytes, str | Exception] = {}
        """The last large values, or why they are not valid."""

    @property
    def has_registry(self) -> bool:
        return self._registry is not None

    def is_known(self, schema_id: int) -> bool:
        """Whether `codec` can be called: otherwise `load` must come first."""
        return self._registry is None or schema_id in self._known

    def codec(self, schema_id: int) -> SchemaCodec | None:
        """None if there is no such schema."""
        return self._known.get(schema_id)

    def forget_missing(self) -> None:
        """Schemas that did not exist may do so now."""
        self._known = {schema_id: codec for schema_id, codec in self._known.items() if codec is not None}

    def load(self, schema_id: int) -> Work[SchemaCodec | None]:
        """Get a schema, and keep it."""
        found = self._known.get(schema_id)
        if found is not None or self._registry is None:
            return found
        if len(self._known) >= _CACHED_MAX:
            self._known.clear()
        status, content = yield from self._get(f"/schemas/ids/{schema_id}")
        codec = None
        if status == 200:
            try:
                codec = yield from self._codec(content)
            except (InvalidSchemaError, ConsoleError):
                codec = None
        self._known[schema_id] = codec
        return codec

    def read(self, codec: SchemaCodec, data: bytes) -> Work[Any]:
        """Decode a value. Raises ValueError and RecursionError."""
        if len(data) <= _LARGE_BYTES:
            return codec.read(data[PREFIX_BYTES:])
        return (yield self._on_thread(lambda: codec.read(data[PREFIX_BYTES:])))

    def text(self, codec: SchemaCodec, schema_id: int, data: bytes) -> str:
        """The JSON of a value. Raises ValueError, RecursionError, and UnknownSchemaError for a new large one."""
        if len(data) <= _LARGE_BYTES:
            return compact(codec.read(data[PREFIX_BYTES:]))
        found = self._texts.get(data)
        if found is None:
            raise UnknownSchemaError(schema_id, data)
        if isinstance(found, Exception):
            raise found.with_traceback(None)  # it can be raised often
        return found

    def prepare(self, error: UnknownSchemaError) -> Work[None]:
        """Do what was missing."""
        codec, data = (yield from self.load(error.schema_id)), error.data
        if codec is None or data is None:
            return
        text: str | Exception
        try:
            text = yield self._on_thread(lambda: compact(codec.read(data[PREFIX_BYTES:])))
        except (ValueError, RecursionError) as invalid:
            text = invalid
        while len(self._texts) >= _TEXTS_MAX:
            del self._texts[next(iter(self._texts))]
        self._texts[data] = text

    def _on_thread(self, work: Callable[[], Any]) -> Reply[Any]:
        return self._runtime.in_thread(work, "schemas")

    def _get(self, path: str) -> Work[tuple[int, Any]]:
        assert self._registry is not None
        response = yield from waited(self._registry(Request("GET", path)))
        return response.status, json.loads(response.body or b"null")

    def _codec(self, content: dict[str, Any]) -> Work[SchemaCodec]:
        kind = content.get("schemaType", "AVRO")
        referenced: dict[str, ParsedSchema] = {}
        schema = yield from self._parse(kind, content, referenced)
        if isinstance(schema, AvroText):
            avro = schema.schema
            return SchemaCodec("avro", read_avro(avro), lambda value, like: write_avro(avro, value))
        if isinstance(schema, ProtobufSchema):
            files = [item.proto.file for item in referenced.values() if isinstance(item, ProtobufSchema)]
            protobuf = ProtobufCodec(schema.proto.file, files)
            return SchemaCodec("protobuf", protobuf.read, protobuf.write)
        return SchemaCodec("json schema", json.loads, lambda value, like: _json_bytes(value))

    def _parse(self, kind: str, content: dict[str, Any], found: dict[str, ParsedSchema]) -> Work[ParsedSchema]:
        """Parse a schema, and before it those that it refers to, which are added to `found`."""
        for reference in content.get("references", ()):
            if reference["name"] in found:
                continue
            path = f"/subjects/{quote(reference['subject'], safe='')}/versions/{reference['version']}"
            status, other = yield from self._get(path)
            if status != 200:
                raise ConsoleError(404, f"the schema refers to {reference['subject']}, which does not exist")
            found[reference["name"]] = yield from self._parse(kind, other, found)
        return _parse_text(kind, content["schema"], [Referenced(name, schema) for name, schema in found.items()])


def _parse_text(kind: str, text: str, referenced: list[Referenced]) -> ParsedSchema:
    if kind == "AVRO":
        from klamm.schemas.avro.kind import parse as parse_avro

        return parse_avro(text, referenced, False)
    if kind == "PROTOBUF":
        from klamm.schemas.protobuf.kind import parse as parse_protobuf

        return parse_protobuf(text, referenced, False)
    from klamm.schemas.json_schema.kind import parse as parse_json

    return parse_json(text, referenced, False)


def _json_bytes(value: Any) -> bytes:
    return json.dumps(value, ensure_ascii=False, separators=(",", ":")).encode("utf-8", "replace")
