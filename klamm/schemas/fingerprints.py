"""Identifies a schema across registries by a hash of its text, and finds the schema that has such a fingerprint.

A registry's own GUID does not serve: older registries have none, and it covers the subjects and version numbers of
references instead of their texts. Dumps keep fingerprints, so the way they are computed must not change.

A Protobuf schema has a second hash, of its normalized text. A serializer registers another text than the .proto file
has, for example with full type names.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import quote

from klamm.schemas.subjects import context_prefix
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.runtime.steps import Work
    from klamm.schemas.lookup import Schemas

_DIGITS: Final = 16
_FIELD: Final = re.compile("([0-9a-f]+):([0-9]{1,10})(?::(.+))?")
_PROTOBUF_TOKEN: Final = re.compile(r"""//[^\n]*|/\*.*?\*/|("(?:[^"\\]|\\.)*+"|'(?:[^'\\]|\\.)*+'|\w+|\S)""", re.DOTALL)


def fingerprint_of(kind: str, texts: Sequence[str]) -> str:
    """Hash a schema's text, which comes first in `texts`, and the texts of all its references in any order."""
    own, *referenced = (_without_layout(kind, text) for text in texts)
    return _hash([kind, own, sorted(referenced)])


def normal_fingerprint_of(text: str, referenced: Mapping[str, str]) -> str:
    """Hash a normalized Protobuf schema with its references, or return "" if klamm cannot parse it.

    Built-in files are left out, because only some serializers register them.
    """
    from klamm.schemas.parsed import Referenced
    from klamm.schemas.protobuf.built_in import PATHS
    from klamm.schemas.protobuf.kind import parse

    files: list[Referenced] = []
    try:
        for name, other in [*referenced.items(), ("", text)]:
            if not any(name in paths for paths in PATHS.values()):
                files.append(Referenced(name, parse(other, [*files], False)))
        *others, own = (file.schema.normal_text for file in files)
    except (ValueError, RecursionError):
        return ""
    return _hash([own, sorted(others)])


def _hash(value: object) -> str:
    import hashlib  # imported late: every `produce` loads this module, and few need a hash

    return hashlib.sha256(json.dumps(value).encode()).hexdigest()[:_DIGITS]


def _without_layout(kind: str, text: str) -> str:
    """Remove what registries store differently: whitespace, Protobuf's comments, and the order of JSON's members."""
    if kind == "PROTOBUF":
        return " ".join(filter(None, _PROTOBUF_TOKEN.findall(text)))
    try:
        return json.dumps(json.loads(text), sort_keys=True)
    except (ValueError, RecursionError):
        return text


class LocalId(NamedTuple):
    """A schema's id, and its context in the form of `Schema.context`."""

    id: int
    context: str


class Fingerprint(NamedTuple):
    """A schema's hash, with its id and context in the dump's source. In a dump, it is `HASH:ID` or `HASH:ID:CONTEXT`.

    It only applies to a line that still has that id, because a script may have edited the id to choose another schema.
    """

    digest: str
    source_id: int
    source_context: str
    normal_digest: str = ""
    """The second hash of a Protobuf schema. In a dump, it is the second half of `HASH`."""

    @staticmethod
    def parse(text: object) -> Fingerprint | None:
        matched = _FIELD.fullmatch(text) if isinstance(text, str) else None
        if matched is None:
            return None
        return Fingerprint(matched[1][:_DIGITS], int(matched[2]), matched[3] or "", matched[1][_DIGITS:])

    def __str__(self) -> str:
        context = f":{self.source_context}" if self.source_context else ""
        return f"{self.digest}{self.normal_digest}:{self.source_id}{context}"

    def is_for(self, choice: Mapping[str, Any]) -> bool:
        """Return whether a line's `key_schema` or `value_schema` object still names the source's schema."""
        return (choice.get("id"), str(choice.get("context", "")).strip(":.")) == (self.source_id, self.source_context)


def fingerprint_field(schemas: Schemas, schema_id: int, context: str) -> Work[str]:
    """Return a schema's fingerprint as a dump has it. Raises ValueError."""
    digest = yield from schemas.fingerprint(schema_id, context)
    normal_digest = yield from schemas.fingerprint(schema_id, context, is_normal=True)
    return str(Fingerprint(digest, schema_id, context.strip(":."), normal_digest))


class SchemaFinder:
    """Finds schemas by their fingerprints, for records that go to `topic`."""

    def __init__(self, schemas: Schemas, topic: str) -> None:
        self._schemas, self._topic = schemas.fresh(), topic
        self._found: dict[tuple[Fingerprint, str], LocalId | None] = {}
        self._listed: dict[str, dict[str, LocalId]] = {}
        """A subject prefix -> the hash of each schema under it -> where that schema is."""

    def find(self, fingerprint: Fingerprint, part: str) -> Work[LocalId | None]:
        """Return where the registry has the schema, or None if it lacks it or does not let the user search."""
        if (fingerprint, part) not in self._found:
            self._found[fingerprint, part] = yield from self._search(fingerprint, f"{self._topic}-{part}")
        return self._found[fingerprint, part]

    def forget_listings(self) -> None:
        """Make the next search for a new fingerprint list the registry's schemas again, because there may be more."""
        if self._listed or self._found:
            self._schemas, self._listed = self._schemas.fresh(), {}

    def has_found(self, field: object) -> bool:
        """Return whether the registry has the schema that a line's fingerprint field names."""
        return any(found and str(searched) == field for (searched, _), found in self._found.items())

    def _search(self, fingerprint: Fingerprint, subject: str) -> Work[LocalId | None]:
        from klamm.schemas.lookup import optional_lookup  # whoever has made `Schemas` has imported it

        digest, source_id, context, normal_digest = fingerprint
        if not self._schemas.has_registry:
            return None
        # The source's id comes first: within one registry, a dump must give the same bytes again.
        with optional_lookup():
            schema = yield from self._schemas.with_id(source_id, f":.{context}:" if context else subject)
            if (yield from self._schemas.fingerprint(schema.id, schema.context)) == digest:
                return LocalId(schema.id, schema.context)
        # Then the topic's subject, and all others for a dead letter topic or RecordNameStrategy. `:*:` is any context.
        for prefix in subject, f":*:{subject}", "":
            if prefix not in self._listed:
                self._listed[prefix] = yield from self._list(prefix)
            if found := self._listed[prefix].get(digest) or self._listed[prefix].get(normal_digest):
                return found
        return None

    def _list(self, prefix: str) -> Work[dict[str, LocalId]]:
        from klamm.schemas.lookup import optional_lookup

        rows, by_digest = [], dict[str, LocalId]()
        with optional_lookup():
            rows = yield from self._schemas.ask(f"/schemas?subjectPrefix={quote(prefix, safe='')}")
        for row in rows:
            found = LocalId(row["id"], context_prefix(row["subject"]))
            with optional_lookup():  # one of its references may be deleted or forbidden
                for is_normal in False, True:
                    if digest := (yield from self._schemas.fingerprint(*found, row, is_normal=is_normal)):
                        by_digest.setdefault(digest, found)
        return by_digest
