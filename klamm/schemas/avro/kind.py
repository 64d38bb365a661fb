"""The `ParsedSchema` implementation for Avro."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import cached_property
from itertools import islice

from klamm.schemas.avro.compatibility import differences, message
from klamm.schemas.avro.parser import parse_avro
from klamm.schemas.avro.schema import AvroError, AvroSchema
from klamm.schemas.avro.text import Form, avro_text
from klamm.schemas.json_text import miscased
from klamm.schemas.parsed import InvalidSchemaError, ParsedSchema, Referenced

_Types = Mapping[str, AvroSchema]


def parse(text: str, referenced: Sequence[Referenced], is_new: bool) -> AvroText:
    """Parse an Avro schema that may use types from `referenced`. Raises InvalidSchemaError."""
    known = [item.schema.types for item in referenced if isinstance(item.schema, AvroText)]
    names: dict[str, AvroSchema] = {}
    for types in reversed(known):
        names.update(types)
    count = len(names)
    try:
        schema = parse_avro(text, names, is_new=is_new)
    except AvroError as error:
        raise InvalidSchemaError(str(error)) from None
    return AvroText(schema, dict(islice(names.items(), count, None)), known)


class AvroText:
    """A parsed Avro schema. `types` are the named types that it defines; `known` are those from referenced schemas."""

    def __init__(self, schema: AvroSchema, types: _Types, known: Sequence[_Types]) -> None:
        self.schema, self.types, self._known = schema, types, known

    @cached_property
    def text(self) -> str:
        return self._text("plain")

    @cached_property
    def normal_text(self) -> str:
        return self._text("normal")

    @cached_property
    def comparable_text(self) -> str:
        return avro_text(self.schema, form="sorted")

    def former_text(self, *, is_normal: bool) -> str:
        return miscased(self._text("former normal") if is_normal else self.text)

    def _text(self, form: Form) -> str:
        return avro_text(self.schema, (name for types in self._known for name in types), form)

    def formatted(self, form: str) -> str:
        return avro_text(self.schema) if form == "resolved" else self.text

    def problems(self, writer: ParsedSchema, names: tuple[str, str], *, is_lenient: bool) -> list[str]:
        assert isinstance(writer, AvroText)
        return [message(difference, *names) for difference in differences(self.schema, writer.schema)]
