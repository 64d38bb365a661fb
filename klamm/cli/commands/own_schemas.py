"""How `klamm consume` uses the broker's own registry. It asks for one only when a record appears to have a schema."""

from __future__ import annotations

import json
from contextlib import suppress
from functools import cached_property
from typing import TYPE_CHECKING, Final

from klamm.cli.commands.own_registry import FAILURES, OwnRegistry
from klamm.cli.connecting import report
from klamm.schemas.record_json import PARTS, apparent_schema_id, to_json
from klamm.schemas.wire_prefix import header_name, naming_header

if TYPE_CHECKING:
    from klamm.client.reading import Consumed
    from klamm.kproto.records import Record
    from klamm.schemas.raw_fingerprints import RawFingerprints

_EXAMINED_RECORDS: Final = 1000
"""After this many, only the first record of each poll is examined for a schema id."""
_TRIALS: Final = 20
"""How many records that only look as if they had a schema are tried, because each costs requests."""
_LONG_BYTES: Final = 8


class OwnSchemas:
    """`is_decoding` is set once a record has shown that the broker's registry has its schema."""

    def __init__(self, registry: OwnRegistry) -> None:
        self.registry = registry
        self.is_decoding = False
        self._examined_count = 0
        self._trials_left = _TRIALS if registry.is_wanted else 0
        self._has_failed = False

    def begins_decoding(self, records: list[Consumed]) -> bool:
        """Examine a poll's records, and return whether these are the first ones that can be decoded."""
        examined = records[: max(_EXAMINED_RECORDS - self._examined_count, 1)]
        self._examined_count += len(examined)
        for each in examined:
            if self._trials_left and schema_evidence(each.record, each.topic):
                self.is_decoding = bool(self.registry.url) and self._can_decode(each)
                self._trials_left = 0 if self.is_decoding else self._trials_left - 1
                if self.is_decoding:
                    return True
        return False

    def _can_decode(self, one: Consumed) -> bool:
        from klamm.runtime.steps import run_to_completion  # imports asyncio, which a plain `consume` does not need
        from klamm.schemas.record_values import decode

        with suppress(*FAILURES):
            schemas, record = self.registry.connection.schemas, one.record
            for part in PARTS:
                data = getattr(record, part)
                decoded = run_to_completion(decode(schemas, one.topic, part, data, record.headers))
                if decoded.schema is not None and self._is_meant(one, part, data):
                    return True
        return False

    def _is_meant(self, one: Consumed, part: str, data: bytes) -> bool:
        """Return whether data that a schema decodes was written with it, by the evidence that a fingerprint needs."""
        from klamm.runtime.steps import run_to_completion

        try:
            return bool(run_to_completion(self._fingerprints.of(one.topic, part, data, one.record.headers)))
        except FAILURES:  # the user may not list the schema's subjects
            return len(data) != _LONG_BYTES

    def json_line(self, one: Consumed) -> str:
        """Format a record with its raw bytes, and with the fingerprints by which another registry's ids are found."""
        line, record = to_json(one), one.record
        key, value = record.key, record.value
        if (not value or value[0]) and (not key or key[0]) and not record.headers:  # the usual case, for speed
            return line
        for part, data in ("key", key), ("value", value):
            if data is None or not (data[:1] == b"\0" or (record.headers and naming_header(part, record.headers))):
                continue
            if field := self._fingerprint(one, part, data):
                line = f'{line[:-1]},"{part}_fingerprint":{json.dumps(field)}}}'
        return line

    def _fingerprint(self, one: Consumed, part: str, data: bytes) -> str:
        headers = one.record.headers
        if self._has_failed or not (apparent_schema_id(data) or naming_header(part, headers)) or not self.registry.url:
            return ""
        from klamm.runtime.steps import run_to_completion

        try:
            return run_to_completion(self._fingerprints.of(one.topic, part, data, headers))
        except FAILURES as error:  # the bytes are complete without it, and `produce` then checks the ids
            self._has_failed = True
            report(f"the further lines have no fingerprints of their schemas: {error}")
            return ""

    @cached_property
    def _fingerprints(self) -> RawFingerprints:
        from klamm.schemas.raw_fingerprints import RawFingerprints

        return RawFingerprints(self.registry.connection.schemas)

    def hint(self, one: Consumed, *, is_json: bool) -> str:
        """Return what to pass if a record appears to have a schema in a registry that klamm cannot ask, or else ""."""
        evidence = self.registry.is_wanted and schema_evidence(one.record, one.topic)
        if not evidence or self.registry.url:
            return ""
        purpose = ", and to keep their schemas in a cluster with another registry" if is_json else ""
        return f"{evidence}: to decode such records{purpose}, {self.registry.advice}"


def schema_evidence(record: Record, topic: str) -> str:
    """Return why a record appears to have a schema, or ""."""
    for part, data in ("value", record.value or b""), ("key", record.key or b""):
        if naming_header(part, record.headers):
            return f"a record of {topic} has the header {header_name(part)}"
        is_long_key = part == "key" and len(data) == _LONG_BYTES  # from 16,777,216 on, a long begins like a schema id
        if not is_long_key and (schema_id := apparent_schema_id(data)):
            return f"a {part} of {topic} begins with what looks like schema id {schema_id}"
    return ""
