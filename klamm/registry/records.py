"""The records of the topic `_schemas`, in the format of Confluent's registry.

Compaction compares keys as bytes, so the order of their properties is part of the format.
"""

from __future__ import annotations

import json
from typing import Any, Final

from klamm.kproto.records import Record
from klamm.registry.stored_schema import Json, Reference, SchemaContent, StoredSchema
from klamm.schemas.json_text import compact_json
from klamm.schemas.subjects import normal_subject
from klamm.tuples import NamedTuple

_TENANT: Final = "default"
_CURRENT_TEXT: Final = ("klamm.text", b"2")
"""The record header which says that a schema's text is in the current format.

A record without it is an `is_former` schema, whose text may be in the format of `ParsedSchema.former_text`. A header is
used because Confluent's registry ignores headers, and compaction keeps them.
"""
_EXACT_ESCAPES: Final = ("klamm.text", b"3")
"""The record header which says that a schema's text has correct escapes (`StoredSchema.has_exact_escapes`).

A record that has it has `_CURRENT_TEXT` too.
"""


class RegistryRecord(NamedTuple):
    """A parsed record of `_schemas`. `value` is None for a tombstone."""

    key: Json
    value: Json | None
    timestamp_ms: int
    has_current_text: bool = False
    has_exact_escapes: bool = False

    def encode(self, offset: int) -> Record:
        value = None if self.value is None else _encode(self.value)
        headers = []
        if self.has_current_text:
            headers.append(_CURRENT_TEXT)
        if self.has_exact_escapes:
            headers.append(_EXACT_ESCAPES)
        return Record(offset, self.timestamp_ms, _encode(self.key), value, tuple(headers))


def decode_record(record: Record) -> RegistryRecord:
    """Parse a record of `_schemas`. Raises ValueError unless its key and value are JSON objects."""
    decoded_key = json.loads(record.key or b"")
    decoded_value = None if record.value is None else json.loads(record.value)
    if not isinstance(decoded_key, dict) or not isinstance(decoded_value, dict | None):
        raise ValueError("key and value must be JSON objects")
    return RegistryRecord(
        decoded_key, decoded_value, record.timestamp, _CURRENT_TEXT in record.headers, _EXACT_ESCAPES in record.headers
    )


def _encode(tree: Json) -> bytes:
    return compact_json(tree).encode("utf-8", "replace")


# Records to write


def schema_record(schema: StoredSchema) -> RegistryRecord:
    value = {"subject": schema.subject, "version": schema.version, "id": schema.id, **schema.content.to_json()}
    value["deleted"] = schema.is_deleted
    key = _schema_key(schema.subject, schema.version)
    return RegistryRecord(key, value, schema.timestamp_ms, not schema.is_former, schema.has_exact_escapes)


def schema_tombstone(subject: str, version: int, now_ms: int) -> RegistryRecord:
    return RegistryRecord(_schema_key(subject, version), None, now_ms)


def _schema_key(subject: str, version: int) -> Json:
    return {"keytype": "SCHEMA", "subject": subject, "version": version, "magic": 1}


def delete_subject_record(subject: str, version: int, now_ms: int) -> RegistryRecord:
    """Build the record that soft-deletes all versions up to `version`."""
    return RegistryRecord(_subject_key("DELETE_SUBJECT", subject), {"subject": subject, "version": version}, now_ms)


def clear_subject_record(subject: str, now_ms: int) -> RegistryRecord:
    """Build the record that purges a subject's soft-deleted versions before an import."""
    return RegistryRecord(_subject_key("CLEAR_SUBJECT", subject), {"subject": subject}, now_ms)


def config_record(scope: str, config: Json | None, now_ms: int) -> RegistryRecord:
    """Build a config record, or a tombstone if `config` is None.

    `scope` is a subject, a context, or "" for the default context.
    """
    return RegistryRecord(_subject_key("CONFIG", scope), _scoped(scope, config), now_ms)


def mode_record(scope: str, mode: str | None, now_ms: int) -> RegistryRecord:
    value = None if mode is None else _scoped(scope, {"mode": mode})
    return RegistryRecord(_subject_key("MODE", scope), value, now_ms)


def _subject_key(kind: str, scope: str) -> Json:
    return {"keytype": kind, **({"subject": scope} if scope else {}), "magic": 0}


def _scoped(scope: str, value: Json | None) -> Json | None:
    return value if value is None or not scope else {"subject": scope, **value}


def context_record(context: str, now_ms: int, *, exists: bool = True) -> RegistryRecord:
    value = {"tenant": _TENANT, "context": context}
    return RegistryRecord({"keytype": "CONTEXT", **value, "magic": 0}, value if exists else None, now_ms)


def association_record(association: Json, now_ms: int, *, exists: bool = True) -> RegistryRecord:
    """Build an association record or its tombstone.

    `association` is stored as the value unchanged, including key order.
    """
    names = ("resourceName", "resourceNamespace", "resourceType", "associationType", "subject")
    key = {"keytype": "ASSOC", "tenant": _TENANT, **{name: association[name] for name in names}, "magic": 0}
    return RegistryRecord(key, association if exists else None, now_ms)


# Records that were read


def stored_schema(value: Json, timestamp_ms: int, *, is_former: bool, has_exact_escapes: bool) -> StoredSchema:
    """Convert the value of a schema record to a `StoredSchema`. Optional fields may be missing.

    Raises KeyError, TypeError or ValueError.
    """
    references = tuple(
        Reference(str(row["name"]), str(row["subject"]), int(row["version"])) for row in value.get("references") or ()
    )
    content = SchemaContent(
        str(value.get("schemaType") or "AVRO"),
        str(value["schema"]),
        references,
        checked_metadata(value, "metadata"),
        value.get("ruleSet"),
    )
    subject, version = normal_subject(str(value["subject"])), int(value["version"])
    return StoredSchema(
        subject,
        version,
        int(value["id"]),
        content,
        bool(value.get("deleted")),
        timestamp_ms,
        is_former,
        has_exact_escapes,
    )


def checked_metadata(value: Json, name: str) -> Json | None:
    """Return the metadata in `value[name]`, or None. Raises ValueError if it is malformed."""
    metadata = value.get(name)
    if metadata is None:
        return None
    kinds = {"tags": dict, "properties": dict, "sensitive": list}
    if not isinstance(metadata, dict) or any(
        not isinstance(metadata.get(part), kind | None) for part, kind in kinds.items()
    ):
        raise ValueError(f"{name} is not valid")
    return metadata


def scope_of(key: Json) -> str:
    subject: Any = key.get("subject")
    return normal_subject(subject) if isinstance(subject, str) else ""
