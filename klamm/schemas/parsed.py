"""The interface of the kinds of schemas."""

from __future__ import annotations

import re
from typing import Final, Protocol

from klamm.tuples import NamedTuple

_BASE64: Final = re.compile(r"[A-Za-z0-9+/_\s-]+={0,2}")
NAME_LENGTH_MAX: Final = 1000
"""Of a full name. Each type in a namespace repeats it."""
CHANGES_MAX: Final = 1000
"""A type that is used in many places has its changes in each, and their number can double with each level."""
STEPS_MAX: Final = 1_000_000
"""Of one comparison, or of the checks of one schema. A schema of 1 MiB takes up to half of them."""


class InvalidSchemaError(ValueError):
    """The text is not a valid schema, or one of its references is missing."""


class Work:
    """Counts work that can grow faster than the schemas do."""

    def __init__(self) -> None:
        self._left = STEPS_MAX

    def take(self, count: int = 1) -> None:
        """Raises InvalidSchemaError."""
        self._left -= count
        if self._left < 0:
            raise InvalidSchemaError(f"too many alternatives have to be tried: the limit is {STEPS_MAX:,} steps")


class ParsedSchema(Protocol):
    """A schema of one kind."""

    @property
    def text(self) -> str:
        """The text to store. It decides whether two schemas are the same one."""
        ...

    @property
    def normal_text(self) -> str:
        """The text to store if the client wants it normalized."""
        ...

    @property
    def comparable_text(self) -> str:
        """Equal for schemas that differ only in what a lookup ignores."""
        ...

    def former_text(self, *, is_normal: bool) -> str:
        """The text that klamm 0.1 stored, which is not always Confluent's. Stored schemas are found by it."""
        ...

    def formatted(self, form: str) -> str:
        """The text in another form, such as `resolved`; the ordinary text if this kind does not have it."""
        ...

    def problems(self, writer: ParsedSchema, names: tuple[str, str], *, is_lenient: bool) -> list[str]:
        """Why this schema cannot read the data of `writer`, a schema of the same kind; empty if it can.

        `names` says which of the two is the `new` and which the `old` one, for the texts.
        """
        ...


class Referenced(NamedTuple):
    """A schema that another one refers to, directly or not."""

    name: str
    schema: ParsedSchema


def is_descriptor(text: str) -> bool:
    """Whether a Protobuf schema is a descriptor in base64: a .proto file has other characters, too."""
    return _BASE64.fullmatch(text.rstrip()) is not None
