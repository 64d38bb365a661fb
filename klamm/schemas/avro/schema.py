"""A parsed Avro schema."""

from __future__ import annotations

from typing import Any, Final

PRIMITIVES: Final = frozenset({"null", "boolean", "int", "long", "float", "double", "bytes", "string"})
NAMED: Final = frozenset({"record", "error", "enum", "fixed"})


class AvroError(ValueError):
    """An invalid schema, with Avro's message."""


class Field:
    """A field of a record."""

    __slots__ = ("aliases", "default", "doc", "has_default", "name", "order", "position", "props", "schema")

    def __init__(self, name: str, schema: AvroSchema, position: int) -> None:
        self.name, self.schema, self.position = name, schema, position
        self.doc: str | None = None
        self.has_default = False
        self.default: Any = None
        self.order = "ascending"
        self.aliases: list[str] = []
        self.props: dict[str, Any] = {}

    def __str__(self) -> str:
        return f"{self.name} type:{self.schema.type_name.upper()} pos:{self.position}"


class AvroSchema:
    """One type. Which attributes are set depends on `type_name`; `props` has the properties unknown to Avro.

    A type that refers to itself is a cycle of these objects.
    """

    __slots__ = (
        "aliases",
        "branches",
        "default",
        "doc",
        "fields",
        "fields_by_name",
        "is_record",
        "name",
        "of",
        "props",
        "size",
        "space",
        "symbols",
        "type_name",
    )

    def __init__(self, type_name: str) -> None:
        self.set_type(type_name)
        self.name = ""
        self.space: str | None = None
        self.doc: str | None = None
        self.aliases: list[str] = []
        """The aliases, as full names."""
        self.fields: list[Field] = []
        self.fields_by_name: dict[str, Field] = {}
        self.symbols: list[str] = []
        self.default: str | None = None
        """The default symbol of an enum."""
        self.size = 0
        self.of: AvroSchema | None = None
        """The type of the items of an array, or of the values of a map."""
        self.branches: list[AvroSchema] = []
        self.props: dict[str, Any] = {}

    def set_type(self, type_name: str) -> None:
        """Set the type: `record`, `error`, `enum`, `fixed`, `array`, `map`, `union`, or a primitive type."""
        self.type_name, self.is_record = type_name, type_name in ("record", "error")

    @property
    def full_name(self) -> str:
        """The namespace-qualified name; for an unnamed type, its `type_name`."""
        if self.type_name not in NAMED:
            return self.type_name
        return f"{self.space}.{self.name}" if self.space else self.name
