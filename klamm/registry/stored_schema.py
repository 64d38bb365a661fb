"""A schema as it is stored, and its identity."""

from __future__ import annotations

from dataclasses import dataclass, field
from functools import cached_property
from hashlib import md5
from typing import Any, Final
from uuid import UUID

from klamm.schemas.subjects import DEFAULT_CONTEXT, context_of, join_subject, split_subject
from klamm.tuples import NamedTuple

Json = dict[str, Any]
KINDS: Final = ("JSON", "PROTOBUF", "AVRO")
METADATA_PARTS: Final = ("tags", "properties", "sensitive")


class Reference(NamedTuple):
    """A reference to another schema. `name` is how the referencing schema names it: a type name, URL or file name."""

    name: str
    subject: str
    version: int

    def to_json(self) -> Json:
        return {"name": self.name, "subject": self.subject, "version": self.version}


def subject_of(reference: Reference, parent: str) -> str:
    """Return a reference's subject, qualified with its context.

    An unqualified subject belongs to the context of `parent`, the subject of the referencing schema.
    """
    context, name = split_subject(reference.subject)
    return join_subject(context_of(parent) if context == DEFAULT_CONTEXT else context, name)


@dataclass(frozen=True)
class SchemaContent:
    """The fields that determine whether two schemas are identical."""

    kind: str
    """`AVRO`, `JSON` or `PROTOBUF`."""
    text: str
    references: tuple[Reference, ...] = ()
    metadata: Json | None = field(default=None, hash=False)
    rule_set: Json | None = field(default=None, hash=False)

    @cached_property
    def guid(self) -> str:
        """A hash of all fields except `kind`, computed as in Confluent's registry."""
        digest = md5(_utf8(self.text), usedforsecurity=False)
        for name, subject, version in self.references:
            digest.update(_utf8(name) + _utf8(subject) + (version & 0xFFFFFFFF).to_bytes(4, "big"))
        if self.metadata is not None:
            parts = (self.metadata.get(part) for part in METADATA_PARTS)
            digest.update(b"\x01" + _utf8("".join(text for part in parts if part for text in _texts(part))))
        if self.rule_set is not None:
            digest.update(b"\x01")
            for rule in (*(self.rule_set.get("migrationRules") or ()), *(self.rule_set.get("domainRules") or ())):
                digest.update(_rule_bytes(rule))
        return str(UUID(bytes=digest.digest()))

    def to_json(self) -> Json:
        """Return the fields for a response or a record, in their stored order."""
        result: Json = {"schemaType": self.kind}
        if self.references:
            result["references"] = [reference.to_json() for reference in self.references]
        if self.metadata is not None:
            result["metadata"] = self.metadata
        if self.rule_set is not None:
            result["ruleSet"] = self.rule_set
        result["schema"] = self.text
        return result


@dataclass(frozen=True)
class StoredSchema:
    """A version of a subject."""

    subject: str
    version: int
    id: int
    content: SchemaContent
    is_deleted: bool = False
    """Whether the version is soft-deleted. Consumers can still read a soft-deleted schema by its id."""
    timestamp_ms: int = 0
    """When the record was written."""
    is_former: bool = False
    """Whether this version's record lacks the header `klamm.text`, as the records of other programs do.

    If so, its text may be in the format of `ParsedSchema.former_text`.
    """
    has_exact_escapes: bool = False
    """Whether the text is known to be free of the wrong escapes that `json_text.miscased` describes."""

    def to_json(self) -> Json:
        """Return the schema with all its fields, as most responses contain it."""
        return {
            "subject": self.subject,
            "version": self.version,
            "id": self.id,
            "guid": self.content.guid,
            **self.content.to_json(),
            "ts": self.timestamp_ms,
            "deleted": self.is_deleted,
        }


_RULE_TEXTS: Final = ("name", "doc", "kind", "mode", "type", "tags", "params", "expr", "onSuccess", "onFailure")


def _rule_bytes(rule: Json) -> bytes:
    texts = _utf8("".join(text for key in _RULE_TEXTS if rule.get(key) is not None for text in _texts(rule[key])))
    return texts + (b"\x01" if rule.get("disabled") else b"")


def _texts(value: Any) -> list[str]:
    """Flatten a JSON value into its keys and leaf values, as strings."""
    if isinstance(value, dict):
        return [text for key, item in value.items() for text in (key, *_texts(item))]
    if isinstance(value, list):
        return [text for item in value for text in _texts(item)]
    return [str(value)]


def _utf8(text: str) -> bytes:
    return text.encode("utf-8", "replace")  # Java also replaces a lone surrogate
