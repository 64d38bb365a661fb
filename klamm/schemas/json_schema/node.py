"""Represents a JSON Schema as nodes for the comparison.

A schema with several kinds of keywords, such as both `type` and `oneOf`, becomes an implicit allOf of several nodes.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import cached_property
from typing import Any, Final

from klamm.schemas.json_schema.documents import Documents
from klamm.schemas.parsed import InvalidSchemaError

CRITERIA: Final = ("allOf", "anyOf", "oneOf")
_KEYWORDS: Final = {
    "array": frozenset({"items", "prefixItems", "additionalItems", "minItems", "maxItems", "uniqueItems", "contains"}),
    "object": frozenset(
        {
            "properties",
            "required",
            "minProperties",
            "maxProperties",
            "dependencies",
            "dependentRequired",
            "dependentSchemas",
            "patternProperties",
            "additionalProperties",
            "propertyNames",
        }
    ),
    "string": frozenset({"minLength", "maxLength", "pattern", "format"}),
    "number": frozenset({"minimum", "maximum", "multipleOf", "exclusiveMinimum", "exclusiveMaximum"}),
}
"""The keywords that imply a type if `type` is missing."""


class Node:
    """One subschema.

    `kind` is a JSON type, `enum`, `const`, `not`, `if`, `combined`, `any` (matches everything) or `none` (matches
    nothing). `integer` nodes have the same keywords as `number` nodes.
    """

    def __init__(
        self, kind: str, tree: Any, documents: Documents, criterion: str = "", parts: Sequence[Node] = ()
    ) -> None:
        self.kind, self.tree, self.criterion, self.parts = kind, tree, criterion, parts
        self._documents = documents

    def value(self, name: str) -> Any:
        """Return a keyword's value, or None if it is missing."""
        return self.tree.get(name) if isinstance(self.tree, dict) else None

    def child(self, tree: Any) -> Node:
        return load(tree, self._documents)

    @cached_property
    def properties(self) -> dict[str, Node]:
        return {name: self.child(tree) for name, tree in (self.value("properties") or {}).items()}

    @cached_property
    def patterns(self) -> dict[str, Node]:
        return {pattern: self.child(tree) for pattern, tree in (self.value("patternProperties") or {}).items()}

    @cached_property
    def required(self) -> dict[str, None]:
        """The names of the required properties.

        It is empty if `required` is a boolean, as in draft 3, because that flag applies to the property itself.
        """
        names = self.value("required")
        return dict.fromkeys(names if isinstance(names, list) else ())

    @cached_property
    def rest(self) -> Node | None:
        """The schema for additional properties or items; None if they are unconstrained."""
        name = "additionalProperties" if self.kind == "object" else "additionalItems"
        tree = self.value(name)
        if self.kind == "array" and self.value("prefixItems") is not None:
            tree = self.value("items")
        return None if tree is None or tree is True else self.child(tree)

    @cached_property
    def items(self) -> Node | None:
        """The schema for all array items; None if there is none, or if the array is a tuple."""
        tree = self.value("items")
        is_tuple = isinstance(tree, list) or self.value("prefixItems") is not None
        return None if tree is None or is_tuple else self.child(tree)

    @cached_property
    def tuple(self) -> list[Node]:
        """The schemas of a tuple's items, by position."""
        tree = self.value("prefixItems") or self.value("items")
        return [self.child(item) for item in tree] if isinstance(tree, list) else []


def load(tree: Any, documents: Documents) -> Node:
    """Build the node for a schema, following `$ref`."""
    if tree is True or tree == {}:
        return Node("any", tree, documents)
    if tree is False:
        return Node("none", tree, documents)
    if "$ref" in tree:
        return _referenced(tree, documents)
    parts = []
    if "enum" in tree:
        parts.append(Node("enum", tree, documents))
    for criterion in CRITERIA:
        if criterion in tree:
            inner = [load(part, documents) for part in tree[criterion]]
            parts.append(Node("combined", tree, documents, criterion, inner))
    if "not" in tree:
        parts.append(Node("not", tree, documents))
    if "const" in tree:
        parts.append(Node("const", tree, documents))
    parts += _typed(tree, documents)
    if "if" in tree:
        parts.append(Node("if", tree, documents))
    if not parts:
        return Node("any", tree, documents)
    return parts[0] if len(parts) == 1 else Node("combined", tree, documents, "allOf", parts)


def _referenced(holder: dict[str, Any], documents: Documents) -> Node:
    """Return the node for a `$ref`. Nodes are cached, so that recursive schemas become cycles."""
    tree, owner = documents.find(holder)
    if tree is holder:
        raise InvalidSchemaError(f"{holder['$ref']} refers to itself")
    if id(tree) not in owner.nodes:
        owner.nodes[id(tree)] = load(tree, owner)
    return owner.nodes[id(tree)]


def _typed(tree: dict[str, Any], documents: Documents) -> list[Node]:
    types = tree.get("type")
    if isinstance(types, str):
        return [Node(types, tree, documents)]
    if isinstance(types, list):
        return [Node("combined", tree, documents, "anyOf", [Node(name, tree, documents) for name in types])]
    return [Node(kind, tree, documents) for kind, keywords in _KEYWORDS.items() if not keywords.isdisjoint(tree)]
