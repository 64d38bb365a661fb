"""The interface of the kinds of schemas."""

from __future__ import annotations

import re
from typing import Final, NamedTuple, Protocol

_BASE64: Final = re.compile(r"[A-Za-z0-9+/_\s-]+={0,2}")


class InvalidSchemaError(ValueError):
    """The text is not a valid schema, or one of its references is missing."""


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
