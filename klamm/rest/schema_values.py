"""Encodes the keys and values of one request, with their schemas from the Schema Registry of this broker."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import quote

from klamm.rest.errors import (
    CONVERSION_FAILED,
    INVALID_SCHEMA,
    KEY_SCHEMA_MISSING,
    NOT_SERIALIZABLE,
    VALUE_SCHEMA_MISSING,
    RestError,
)
from klamm.rest.values import Json, optional
from klamm.schemas.budget import Budget
from klamm.schemas.lookup import NoSchemaError

if TYPE_CHECKING:
    from klamm.runtime.steps import Work
    from klamm.schemas.lookup import Form, Schemas

KINDS: Final = {"AVRO": "AVRO", "JSONSCHEMA": "JSON", "PROTOBUF": "PROTOBUF"}
"""Maps each data format of a REST request to the Schema Registry's schema type."""
_FORMATS: Final = {kind: name for name, kind in KINDS.items()}
_MISSING: Final = {"key": KEY_SCHEMA_MISSING, "value": VALUE_SCHEMA_MISSING}
_STRATEGIES: Final = {"TOPIC_NAME": "{topic}-{part}", "RECORD_NAME": "{name}", "TOPIC_RECORD_NAME": "{topic}-{name}"}


class SchemaValues:
    """Serializes the keys and values of one request. All methods raise RestError.

    `size` is the request's size, and `may_register` says whether its user may register schemas.
    """

    def __init__(self, schemas: Schemas, topic: str, size: int, *, may_register: bool) -> None:
        self._schemas, self._topic, self._may_register = schemas, topic, may_register
        self._budget = Budget(size)

    def for_request(self, format_name: str, part: str, body: Json) -> Work[Form | None]:
        """Return the schema for the keys or the values of a v2 request, or None if the request specifies none.

        `part` is "key" or "value".
        """
        text = optional(body, f"{part}_schema", str, "a string")
        schema_id = optional(body, f"{part}_schema_id", int, "a number")
        if text is None and schema_id is None:
            return None
        subject = f"{self._topic}-{part}"
        try:
            if schema_id is None:
                schema_id, subject = (yield from self._register(format_name, subject, text))["id"], f":.:{subject}"
            return (yield from self._schemas.with_id(schema_id, subject)).form()
        except ValueError as error:
            raise _failed(error) from None

    def encoded(self, form: Form | None, part: str, value: Any) -> bytes:
        """Serialize a key or value of a v2 request.

        The caller must run this on a worker thread, in one job for all of the request's records.
        """
        if form is None:
            raise RestError(_MISSING[part], f"Request includes {part}s but does not include {part} schema")
        try:
            return self._budget.run(partial(form.write, value, is_standard=True))
        except ValueError as error:
            raise _not_converted(error) from None

    def for_data(self, format_name: str, part: str, tree: Json, size: int) -> Work[tuple[bytes | None, Json]]:
        """Serialize a key or value of a v3 record. `size` is the record's length in characters.

        Returns the bytes, and the fields that describe their schema in the response.
        """
        try:
            form, described = yield from self._named(format_name, part, tree)
        except ValueError as error:
            raise _failed(error) from None
        if tree.get("data") is None:
            return None, described
        try:
            work = partial(form.write, tree["data"], is_standard=True)
            return (yield from self._schemas.convert(work, size, self._budget)), described
        except ValueError as error:
            raise _not_converted(error) from None

    def _named(self, format_name: str, part: str, tree: Json) -> Work[tuple[Form, Json]]:
        text, schema_id = optional(tree, "schema", str, "a string"), optional(tree, "schema_id", int, "a number")
        if text is not None and format_name not in KINDS:
            raise RestError(400, f"Bad Request: a schema needs a type: {', '.join(KINDS)}")
        subject = optional(tree, "subject", str, "a string") or (yield from self._subject(format_name, part, tree))
        version = None
        if text is not None:
            stored = yield from self._register(format_name, subject, text)
            context, version = subject if subject.startswith(":.") else ":.:", stored.get("version")
            schema = yield from self._schemas.with_id(stored["id"], context)
        elif schema_id is not None:
            schema = yield from self._schemas.with_id(schema_id, subject)
        else:
            wanted = optional(tree, "schema_version", int, "a number")
            schema, version = yield from self._schemas.of_subject(subject, wanted)
        described = {"type": format_name or _FORMATS[schema.kind], "subject": subject, "schema_id": schema.id}
        return schema.form(), described | ({} if version is None else {"schema_version": version})

    def _subject(self, format_name: str, part: str, tree: Json) -> Work[str]:
        """Derive the subject from `subject_name_strategy`."""
        strategy = (optional(tree, "subject_name_strategy", str, "a string") or "TOPIC_NAME").upper()
        if strategy not in _STRATEGIES:
            raise RestError(400, f"Bad Request: subject_name_strategy must be one of {', '.join(_STRATEGIES)}")
        name, schema_id = "", optional(tree, "schema_id", int, "a number")
        if strategy != "TOPIC_NAME":
            codecs = {}
            if tree.get("schema") is not None:
                codecs = yield from self._schemas.codecs_of(
                    {"schemaType": KINDS[format_name], "schema": tree["schema"]}
                )
            elif schema_id is not None:
                codecs = (yield from self._schemas.with_id(schema_id, f"{self._topic}-{part}")).codecs
            if not codecs or not (name := codecs[min(codecs)].name):
                raise RestError(400, f"Bad Request: {strategy} needs a schema or schema_id with a name or a title")
        return _STRATEGIES[strategy].format(topic=self._topic, part=part, name=name)

    def _register(self, format_name: str, subject: str, text: str) -> Work[Json]:
        """Register a schema. If the user may not register schemas, only look it up."""
        body, path = {"schema": text, "schemaType": KINDS[format_name]}, f"/subjects/{quote(subject, safe='')}"
        try:
            stored: Json = yield from self._schemas.ask(f"{path}/versions" if self._may_register else path, body)
        except NoSchemaError as error:
            if self._may_register or error.status != 404:
                raise
            reason = f"the schema is not registered for {subject}; that needs permission to WRITE on TOPIC _schemas"
            raise RestError(40301, reason) from None
        return stored


def _failed(error: ValueError) -> RestError:
    if isinstance(error, NoSchemaError) and error.status != 422:
        return RestError(NOT_SERIALIZABLE, f"Error serializing message. {error}")
    return RestError(INVALID_SCHEMA, f"Invalid schema: {error}")


def _not_converted(error: ValueError) -> RestError:
    return RestError(CONVERSION_FAILED, f"Conversion of JSON to Object failed: {error}")
