"""Finds the fingerprints for a dump that keeps its keys and values as raw bytes."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Final
from urllib.parse import quote

from klamm.schemas.fingerprints import fingerprint_field
from klamm.schemas.lookup import NoSchemaError
from klamm.schemas.wire_prefix import ID_BYTES, naming_header

if TYPE_CHECKING:
    from klamm.kproto.records import Headers
    from klamm.runtime.steps import Work
    from klamm.schemas.lookup import Form, Schemas

_LONG_BYTES: Final = 8
_MISSES_MAX: Final = 100
"""Binary keys can look like thousands of ids, and each costs a request."""
_NOT_FOUND: Final = 404


class RawFingerprints:
    """A load replaces the id of data that has a fingerprint. So data that only begins like an id must not get one."""

    def __init__(self, schemas: Schemas) -> None:
        self._schemas = schemas
        self._confirmed: dict[tuple[str, str, bytes], str] = {}
        self._misses: dict[tuple[str, str], set[bytes]] = {}

    def of(self, topic: str, part: str, data: bytes, headers: Headers) -> Work[str]:
        """Return the fingerprint field of a key or value, or "". Raises ValueError if the registry fails."""
        header = naming_header(part, headers)
        start = header or data[:ID_BYTES]
        if field := self._confirmed.get((topic, part, start)):
            return field
        misses = self._misses.setdefault((topic, part), set())
        if start in misses or len(misses) >= _MISSES_MAX:
            return ""
        form = None
        try:
            form = yield from self._schemas.fresh().of_record(topic, part, data, headers)
        except ValueError as error:
            if isinstance(error, NoSchemaError) and error.status != _NOT_FOUND:
                raise
            if not header:  # such as invalid Protobuf indexes, which say nothing about the next record
                return ""
        if form is None:
            misses.add(start)
            return ""
        if not (header or (yield from self._is_meant(form, topic, part, data))):
            return ""
        field = yield from fingerprint_field(self._schemas, form.schema.id, form.schema.context)
        self._confirmed[topic, part, start] = field
        return field

    def _is_meant(self, form: Form, topic: str, part: str, data: bytes) -> Work[bool]:
        """Return whether the schema belongs to the topic, or else fits the data exactly, as for a dead letter."""
        context = form.schema.context
        query = f"&subject={quote(context, safe='')}" if context else ""
        subjects = yield from self._schemas.ask(f"/schemas/ids/{form.schema.id}/subjects?deleted=true{query}")
        if {f"{context}{topic}-{part}", f"{context}{topic}-{form.codec.name}"} & set(subjects):
            return True
        if len(data) != _LONG_BYTES:  # the long 20,000,000 begins like id 1, and three bytes fit many schemas
            with suppress(ValueError):
                exact = self._schemas.convert(lambda: form.write(form.read(data, is_readable=True)) == data, len(data))
                return (yield from exact)
        return False
