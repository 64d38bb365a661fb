"""Parses schemas of all kinds with their references."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Final

from klamm.registry.errors import RegistryError, invalid_schema
from klamm.registry.stored_schema import KINDS, Reference, SchemaContent, subject_of
from klamm.registry.subjects import context_of
from klamm.schemas.parsed import InvalidSchemaError, ParsedSchema, Referenced

if TYPE_CHECKING:
    from klamm.registry.state import RegistryState

_CACHED_MAX: Final = 500
_CACHED_LENGTH_MAX: Final = 4_000_000
"""Of all texts together. A parsed schema takes about ten times the memory of its text."""


class SchemaParser:
    """Parses schemas with their references. The results are kept, as each comparison needs them."""

    def __init__(self, state: RegistryState) -> None:
        self._state = state
        self._parsed: OrderedDict[tuple[str, str, str, bool], tuple[ParsedSchema, int]] = OrderedDict()
        """With the lengths of their texts."""
        self._length = 0
        self._removals = 0

    def parse(self, content: SchemaContent, subject: str, *, is_new: bool = False) -> ParsedSchema:
        """Parse the schema of a subject. New ones are checked more strictly. Raises InvalidSchemaError."""
        if self._removals != self._state.removals:
            self._removals = self._state.removals
            self._parsed.clear()
            self._length = 0
        key = (content.kind, content.guid, context_of(subject), is_new)
        known = self._parsed.get(key)
        if known is not None:
            self._parsed.move_to_end(key)
            return known[0]
        referenced: dict[tuple[str, str, int], Referenced] = {}
        self._resolve(content.references, subject, referenced)
        parsed = _parse(content, list(referenced.values()), is_new)
        self._parsed[key] = parsed, len(content.text)
        self._length += len(content.text)
        while len(self._parsed) > _CACHED_MAX or self._length > _CACHED_LENGTH_MAX:
            _, (_, length) = self._parsed.popitem(last=False)
            self._length -= length
        return parsed

    def _resolve(
        self, references: Sequence[Reference], parent: str, found: dict[tuple[str, str, int], Referenced]
    ) -> None:
        """Add the referenced schemas to `found`, those that they refer to first."""
        for reference in references:
            subject = subject_of(reference, parent)
            key = (reference.name, subject, reference.version)
            if key in found:
                continue
            stored = self._state.version(subject, reference.version, deleted=True)
            if stored is None:
                raise InvalidSchemaError(
                    f'No schema reference found for subject "{reference.subject}" and version {reference.version}'
                )
            self._resolve(stored.content.references, subject, found)
            found[key] = Referenced(reference.name, self.parse(stored.content, subject))


def _parse(content: SchemaContent, referenced: Sequence[Referenced], is_new: bool) -> ParsedSchema:
    if content.kind == "AVRO":
        from klamm.schemas.avro.kind import parse as parse_avro

        return parse_avro(content.text, referenced, is_new)
    if content.kind == "JSON":
        from klamm.schemas.json_schema.kind import parse as parse_json

        return parse_json(content.text, referenced, is_new)
    if content.kind == "PROTOBUF":
        from klamm.schemas.protobuf.kind import parse as parse_protobuf

        return parse_protobuf(content.text, referenced, is_new)
    raise InvalidSchemaError(f"this registry has no parser for {content.kind}")


def check_kind(kind: str) -> None:
    """Raises RegistryError."""
    if kind not in KINDS:
        raise invalid_schema(f"Invalid schema type {kind}")


def described(content: SchemaContent, subject: str, error: InvalidSchemaError) -> RegistryError:
    """The API's error for an invalid schema, in Confluent's words."""
    references = ", ".join(
        f"{{name='{name}', subject='{where}', version={version}}}" for name, where, version in content.references
    )
    schema = (
        f"{{subject={subject},version=null,id=null,guid={content.guid},schemaType={content.kind},"
        f"references=[{references}],metadata={_java_text(content.metadata)},ruleSet=null,schema={content.text},"
        "schemaTags=null,ts=null,deleted=null}"
    )
    return invalid_schema(
        f"Invalid schema of type {content.kind}, details: Invalid schema {schema} with refs [{references}] "
        f"of type {content.kind}, details: {error}"
    )


def _java_text(metadata: Mapping[str, object] | None) -> str:
    return "null" if metadata is None else f"Metadata{metadata}"
