"""The `ParsedSchema` implementation for JSON Schema."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cached_property
from typing import Any

from klamm.schemas.json_schema.comparison import Comparison
from klamm.schemas.json_schema.documents import Documents
from klamm.schemas.json_schema.keywords import message
from klamm.schemas.json_schema.node import Node, load
from klamm.schemas.json_schema.validation import check, check_new
from klamm.schemas.json_text import miscased, read_json, write_json
from klamm.schemas.parsed import InvalidSchemaError, ParsedSchema, Referenced


def parse(text: str, referenced: Sequence[Referenced], is_new: bool) -> JsonSchema:
    """Parse a JSON Schema, and validate it if `is_new` is set. Raises InvalidSchemaError."""
    try:
        tree = read_json(text, is_exact=True)
    except ValueError as error:
        raise InvalidSchemaError(f"invalid JSON: {error}") from None
    others = {item.name: item.schema.documents for item in referenced if isinstance(item.schema, JsonSchema)}
    schema = JsonSchema(text, tree, Documents(tree, others))
    if is_new:
        check_new(tree, schema.documents)
    return schema


class JsonSchema:
    """A parsed JSON Schema. Implements `ParsedSchema`."""

    def __init__(self, source: str, tree: Any, documents: Documents) -> None:
        self._source, self._tree, self.documents = source, tree, documents

    @cached_property
    def node(self) -> Node:
        """The root `Node` of the schema, for comparing it with another schema.

        This can raise InvalidSchemaError, because schemas that were imported into the registry have not been validated.
        """
        check(self._tree, self.documents)
        return load(self._tree, self.documents)

    @cached_property
    def text(self) -> str:
        return write_json(self._tree)

    @property
    def normal_text(self) -> str:
        return write_json(self._tree, is_sorted=True)

    @property
    def comparable_text(self) -> str:
        return self.text

    def former_text(self, *, is_normal: bool) -> str:
        return miscased(write_json(read_json(self._source), is_sorted=is_normal))

    def formatted(self, form: str) -> str:
        return self.text

    def problems(self, writer: ParsedSchema, names: tuple[str, str], *, is_lenient: bool) -> list[str]:
        assert isinstance(writer, JsonSchema)
        changes = Comparison(is_lenient=is_lenient).compare(writer.node, self.node)
        return [message(change, *names) for change in changes]
