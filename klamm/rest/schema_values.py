"""Keys and values with a schema, through the Schema Registry of this broker."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import quote

from klamm.console.schemas import PREFIX_BYTES, Schemas
from klamm.http.message import Request
from klamm.rest.errors import (
    CONVERSION_FAILED,
    INVALID_SCHEMA,
    KEY_SCHEMA_MISSING,
    NOT_SERIALIZABLE,
    VALUE_SCHEMA_MISSING,
    RestError,
)
from klamm.rest.values import Encoder, Json, optional
from klamm.runtime.steps import waited
from klamm.schemas.json_text import compact_json

if TYPE_CHECKING:
    from klamm.http.message import Handler
    from klamm.runtime.runtime import Runtime
    from klamm.runtime.steps import Work

KINDS: Final = {"AVRO": "AVRO", "JSONSCHEMA": "JSON", "PROTOBUF": "PROTOBUF"}
"""The formats of requests, and the names of their schema types."""
_FORMS: Final = {kind: form for form, kind in KINDS.items()}
_MISSING: Final = {"key": KEY_SCHEMA_MISSING, "value": VALUE_SCHEMA_MISSING}


class SchemaValues:
    """`registry` None: the Schema Registry is off."""

    def __init__(self, registry: Handler | None, runtime: Runtime) -> None:
        self._registry, self._schemas = registry, Schemas(registry, runtime)

    def for_request(
        self, form: str, topic: str, part: str, body: Json, *, is_used: bool, may_register: bool
    ) -> Work[tuple[Encoder | None, int | None]]:
        """The encoder for all keys or values of a request of version 2, and the id of their schema."""
        text = optional(body, f"{part}_schema", str, "a text")
        schema_id = optional(body, f"{part}_schema_id", int, "a number")
        if text is None and schema_id is None:
            if is_used:
                raise RestError(_MISSING[part], f"Request includes {part}s but does not include {part} schema")
            return None, None
        if schema_id is None:
            schema_id = (yield from self._register(form, f"{topic}-{part}", text, may_register))["id"]
        return (yield from self._encoder(schema_id)), schema_id

    def for_data(
        self, form: str, topic: str, part: str, tree: Json, *, may_register: bool
    ) -> Work[tuple[bytes | None, Json]]:
        """A key or value of version 3, and what its result says of the schema."""
        subject = optional(tree, "subject", str, "a text") or f"{topic}-{part}"
        text = optional(tree, "schema", str, "a text")
        schema_id = optional(tree, "schema_id", int, "a number")
        if text is not None:
            if form not in KINDS:
                raise RestError(400, f"Bad Request: a schema needs a type: {', '.join(KINDS)}")
            found = yield from self._register(form, subject, text, may_register)
        elif schema_id is not None:
            found = {"id": schema_id}
        else:
            version = optional(tree, "schema_version", int, "a number")
            path = f"/subjects/{quote(subject, safe='')}/versions/{'latest' if version is None else version}"
            found = yield from self._ask("GET", path)
        data = tree.get("data")
        encoder = yield from self._encoder(found["id"])
        described: Json = {"type": form or _FORMS.get(found.get("schemaType", "AVRO"), "AVRO"), "subject": subject}
        described["schema_id"] = found["id"]
        if "version" in found:
            described["schema_version"] = found["version"]
        return None if data is None else encoder(data), described

    def shown(self, data: bytes) -> Work[tuple[bool, Any]]:
        """Whether `data` has a known schema, and then its value in JSON."""
        if self._registry is None or len(data) < PREFIX_BYTES or data[0]:
            return False, None
        codec = yield from self._schemas.load(int.from_bytes(data[1:PREFIX_BYTES], "big"))
        if codec is not None:
            try:
                return True, (yield from self._schemas.read(codec, data))
            except (ValueError, IndexError, RecursionError):
                pass  # other data that begins like this
        return False, None

    def _register(self, form: str, subject: str, text: str, may_register: bool) -> Work[Json]:
        """The id of a schema. Without the right to register it, it must be known."""
        body, path = {"schema": text, "schemaType": KINDS[form]}, f"/subjects/{quote(subject, safe='')}"
        if may_register:
            return (yield from self._ask("POST", f"{path}/versions", body))
        try:
            return (yield from self._ask("POST", path, body))
        except RestError as error:
            if self._registry is None or error.code == INVALID_SCHEMA:
                raise
            reason = f"the schema is not registered for {subject}; that needs the right to WRITE on TOPIC _schemas"
            raise RestError(40301, reason) from None

    def _ask(self, method: str, path: str, body: Json | None = None) -> Work[Json]:
        if self._registry is None:
            message = "the Schema Registry is off; start the broker with --registry or --http"
            raise RestError(NOT_SERIALIZABLE, f"Error serializing message. {message}")
        data = b"" if body is None else compact_json(body).encode("utf-8", "replace")
        headers = {"content-type": "application/json"}
        response = yield from waited(self._registry(Request(method, path, "", headers, data)))
        content: Json = json.loads(response.body or b"{}")
        if response.status != 200:
            is_invalid = response.status == 422
            reason = f"{'Invalid schema: ' if is_invalid else 'Error serializing message. '}{content.get('message')}"
            raise RestError(INVALID_SCHEMA if is_invalid else NOT_SERIALIZABLE, reason)
        return content

    def _encoder(self, schema_id: int) -> Work[Encoder]:
        if self._registry is None or not 0 <= schema_id < 1 << 31:
            yield from self._ask("GET", f"/schemas/ids/{schema_id}")
        self._schemas.forget_missing()
        codec = yield from self._schemas.load(schema_id)
        if codec is None:
            raise RestError(NOT_SERIALIZABLE, f"Error serializing message. There is no schema with id {schema_id}")
        prefix = b"\0" + schema_id.to_bytes(4, "big")

        def encode(value: Any) -> bytes:
            try:
                return prefix + codec.write(value, b"\0")
            except (ValueError, TypeError, RecursionError) as error:
                raise RestError(CONVERSION_FAILED, f"Conversion of JSON to Object failed: {error}") from None

        return encode
