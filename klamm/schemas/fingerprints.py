"""Identifies a schema across registries by a hash of its text, and finds the schema that has such a fingerprint.

A registry's own GUID does not serve: older registries have none, and it covers the subjects and version numbers of
references instead of their texts. Dumps keep fingerprints, so the way they are computed must not change.
"""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Final
from urllib.parse import quote

from klamm.kproto.errors import ProtocolError
from klamm.schemas.subjects import context_prefix
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.runtime.steps import Work
    from klamm.schemas.lookup import Schemas

_DIGITS: Final = 16
_PROTOBUF_TOKEN: Final = re.compile(r"""//[^\n]*|/\*.*?\*/|("(?:[^"\\]|\\.)*+"|'(?:[^'\\]|\\.)*+'|\w+|\S)""", re.DOTALL)


def fingerprint_of(kind: str, texts: Sequence[str]) -> str:
    """Hash a schema's text, which comes first in `texts`, and the texts of all its references in any order."""
    own, *referenced = (_without_layout(kind, text) for text in texts)
    return hashlib.sha256(json.dumps([kind, own, sorted(referenced)]).encode()).hexdigest()[:_DIGITS]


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


class SchemaFinder:
    """Finds schemas by their fingerprints, for records that go to `topic`. It searches once for each fingerprint."""

    def __init__(self, schemas: Schemas, topic: str) -> None:
        self._schemas, self._topic = schemas, topic
        self._found: dict[tuple[str, str, int, str], LocalId | None] = {}

    def find(self, fingerprint: str, part: str, source_id: int, source_context: str) -> Work[LocalId | None]:
        """Return where the registry has the schema, or None if it lacks it or does not let the user search."""
        key = fingerprint, part, source_id, source_context
        if key not in self._found:
            self._found[key] = yield from self._search(*key)
        return self._found[key]

    def has_found(self, fingerprint: object) -> bool:
        return any(found and searched == fingerprint for (searched, *_), found in self._found.items())

    def _search(self, fingerprint: str, part: str, source_id: int, source_context: str) -> Work[LocalId | None]:
        schemas, subject = self._schemas.fresh(), f"{self._topic}-{part}"
        # The source's id comes first: within one registry, a dump must give the same bytes again.
        with suppress(ValueError):
            context = source_context.strip(":.")
            schema = yield from schemas.with_id(source_id, f":.{context}:" if context else subject)
            if (yield from schemas.fingerprint(schema.id, schema.context)) == fingerprint:
                return LocalId(schema.id, schema.context)
        # Then the topic's subject, and all others for a dead letter topic or RecordNameStrategy. `:*:` is any context.
        for prefix in subject, f":*:{subject}", "":
            rows = []
            with suppress(ValueError, ProtocolError):
                rows = yield from schemas.ask(f"/schemas?subjectPrefix={quote(prefix, safe='')}")
            for row in rows:
                found = LocalId(row["id"], context_prefix(row["subject"]))
                with suppress(ValueError, ProtocolError):  # one of its references may be deleted or forbidden
                    if (yield from schemas.fingerprint(found.id, found.context, row)) == fingerprint:
                        return found
        return None
