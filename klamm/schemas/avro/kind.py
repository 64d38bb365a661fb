"""Avro as one of the kinds of schemas."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cached_property

from klamm.schemas.avro.compatibility import differences, message
from klamm.schemas.avro.parser import named_types, parse_avro
from klamm.schemas.avro.schema import AvroError, AvroSchema
from klamm.schemas.avro.text import avro_text
from klamm.schemas.parsed import InvalidSchemaError, ParsedSchema, Referenced


def parse(text: str, referenced: Sequence[Referenced], is_new: bool) -> AvroText:
    """Raises InvalidSchemaError."""
    known = [item.schema.schema for item in referenced if isinstance(item.schema, AvroText)]
    try:
        return AvroText(parse_avro(text, known, checks_defaults=is_new), known)
    except AvroError as error:
        raise InvalidSchemaError(str(error)) from None


class AvroText:
    """A `ParsedSchema`. `referenced` schemas are only named in its text."""

    def __init__(self, schema: AvroSchema, referenced: Sequence[AvroSchema]) -> None:
        self.schema = schema
        self._known = named_types(referenced)

    @cached_property
    def text(self) -> str:
        return avro_text(self.schema, self._known)

    @cached_property
    def normal_text(self) -> str:
        return avro_text(self.schema, self._known, is_normal=True)

    @cached_property
    def comparable_text(self) -> str:
        return avro_text(self.schema, is_sorted=True)

    def formatted(self, form: str) -> str:
        return avro_text(self.schema) if form == "resolved" else self.text

    def problems(self, writer: ParsedSchema, names: tuple[str, str], *, is_lenient: bool) -> list[str]:
        assert isinstance(writer, AvroText)
        return [message(difference, *names) for difference in differences(self.schema, writer.schema)]
