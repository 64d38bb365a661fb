"""The interface that all schema types implement, and their shared limits."""

from __future__ import annotations

import re
from typing import Final, Protocol

from klamm.tuples import NamedTuple

_BASE64: Final = re.compile(r"[A-Za-z0-9+/_\s-]+={0,2}")
NAME_LENGTH_MAX: Final = 1000
"""The maximum length of a type's full name, including its namespace.

A long namespace is costly, because it is repeated in the name of each of its types.
"""
CHANGES_MAX: Final = 1000
"""The maximum number of changes that a schema comparison reports.

A change in a reused type is reported at each use, so without a limit the number could grow exponentially.
"""
STEPS_MAX: Final = 1_000_000
"""The maximum number of steps for one comparison, or for validating one schema.

A schema of 1 MiB needs up to half of this limit.
"""


class InvalidSchemaError(ValueError):
    """The text is not a valid schema, or one of its references is missing."""


class StepCounter:
    """Counts the steps of work that can grow faster than linearly with the schema size."""

    def __init__(self) -> None:
        self._left = STEPS_MAX

    def take(self, count: int = 1) -> None:
        """Count steps. Raises InvalidSchemaError beyond `STEPS_MAX`."""
        self._left -= count
        if self._left < 0:
            raise InvalidSchemaError(f"too many alternatives have to be tried: the limit is {STEPS_MAX:,} steps")


class ParsedSchema(Protocol):
    """A parsed Avro, JSON or Protobuf schema."""

    @property
    def text(self) -> str:
        """The canonical text to store. Schemas are identical if their texts are equal."""
        ...

    @property
    def normal_text(self) -> str:
        """The text to store if the client asks for normalization."""
        ...

    @property
    def comparable_text(self) -> str:
        """The text that lookups compare. It omits differences that a lookup ignores."""
        ...

    def former_text(self, *, is_normal: bool) -> str:
        """Return this schema in the former text format, in order to find it among the stored schemas.

        A record in `_schemas` without the header `klamm.text` may have that format. It can differ from the text that
        Confluent's registry stores, for example in the order of imports and in the case of escapes.
        """
        ...

    def formatted(self, form: str) -> str:
        """Return the text in another format, such as `resolved`, or the ordinary text if that format is unsupported."""
        ...

    def problems(self, writer: ParsedSchema, names: tuple[str, str], *, is_lenient: bool) -> list[str]:
        """Return the reasons why this schema cannot read data written with `writer`, a schema of the same type.

        `names` holds the labels of this schema and of `writer` for the messages: "new" and "old", in either order.
        """
        ...


class Referenced(NamedTuple):
    """A directly or transitively referenced schema, with the reference's name."""

    name: str
    schema: ParsedSchema


def is_descriptor(text: str) -> bool:
    """Return whether the text of a Protobuf schema is a base64-encoded descriptor, rather than a .proto file.

    The two cannot be confused, because a .proto file always contains characters that are not in base64.
    """
    return _BASE64.fullmatch(text.rstrip()) is not None
