"""Represents a JSON Schema as nodes for the comparison, and resolves its `$ref`s.

A schema with several kinds of keywords, such as both `type` and `oneOf`, becomes an implicit allOf of several nodes.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from functools import cached_property
from typing import Any, Final
from urllib.parse import unquote, urljoin

from klamm.schemas.parsed import InvalidSchemaError

_ID_LENGTH_MAX: Final = 10_000
"""The length to which `$id` is truncated. A long `$id` is costly, because it is joined with every reference."""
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
        return documents.node(tree["$ref"])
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


def _typed(tree: dict[str, Any], documents: Documents) -> list[Node]:
    types = tree.get("type")
    if isinstance(types, str):
        return [Node(types, tree, documents)]
    if isinstance(types, list):
        return [Node("combined", tree, documents, "anyOf", [Node(name, tree, documents) for name in types])]
    return [Node(kind, tree, documents) for kind, keywords in _KEYWORDS.items() if not keywords.isdisjoint(tree)]


class Documents:
    """Resolves `$ref`s for the schema `root`. `others` maps the names of its registry references to their documents."""

    def __init__(self, root: Any, others: Mapping[str, Documents]) -> None:
        self.root, self._others = root, others
        self.id = _id_of(root)[:_ID_LENGTH_MAX]
        self._nodes: dict[str, Node] = {}
        self._anchors: dict[int, dict[str, Any]] = {}

    def node(self, reference: str) -> Node:
        """Return the node for a `$ref`. Nodes are cached, so that recursive schemas become cycles."""
        known = self._nodes.get(reference)
        if known is None:
            tree, documents = self.find(reference)
            if documents is not self:
                known = documents.node("#" + reference.partition("#")[2])
            elif isinstance(tree, dict) and isinstance(tree.get("$ref"), str) and tree["$ref"] == reference:
                raise InvalidSchemaError(f"{reference} refers to itself")
            else:
                known = load(tree, documents)
            self._nodes[reference] = known
        return known

    def find(self, reference: str) -> tuple[Any, Documents]:
        """Resolve a `$ref` to its subschema and the document that contains it. Raises InvalidSchemaError."""
        address, _, fragment = reference.partition("#")
        document = self._document(address)
        if document is not None:
            return document._at(document.root, fragment, reference), document
        for name in (reference, address, _join(self.id, address)):
            if name in self._with_ids:
                return self._at(self._with_ids[name], fragment, reference), self
        raise InvalidSchemaError(f"{reference} refers to nothing: neither this schema nor its references have it")

    def url_of(self, address: str) -> str:
        return _join(self.id, address)

    def has(self, reference: str) -> bool:
        """Return whether the document that a `$ref` names is known. Its fragment may still point to nothing."""
        address = reference.partition("#")[0]
        names = reference, address, _join(self.id, address)
        return self._document(address) is not None or any(name in self._with_ids for name in names)

    @cached_property
    def _with_ids(self) -> dict[str, Any]:
        return {_id_of(tree): tree for tree in reversed([*_subschemas(self.root)]) if _id_of(tree)}

    @cached_property
    def _by_url(self) -> dict[str, Documents]:
        others = reversed([*self._others.items()])
        return {url: document for name, document in others for url in (_join(self.id, name), document.id)}

    def _document(self, address: str) -> Documents | None:
        if address in ("", self.id):
            return self
        return self._others.get(address) or self._by_url.get(_join(self.id, address))

    def _at(self, tree: Any, fragment: str, reference: str) -> Any:
        """Resolve a JSON pointer or an anchor within `tree`."""
        if not fragment or fragment.startswith("/"):
            return _pointed(tree, fragment, reference)
        if id(tree) not in self._anchors:
            parts = (part for part in reversed([*_subschemas(tree)]) if isinstance(part, dict))
            self._anchors[id(tree)] = {
                name: part
                for part in parts
                for name in (part.get("$anchor"), _id_of(part).removeprefix("#"))
                if isinstance(name, str)
            }
        if fragment not in self._anchors[id(tree)]:
            raise InvalidSchemaError(f"{reference} refers to nothing: there is no such anchor")
        return self._anchors[id(tree)][fragment]


def _join(base: str, url: str) -> str:
    try:
        return urljoin(base, url)
    except ValueError:  # not a URL
        return url


def _id_of(tree: Any) -> str:
    value = (tree.get("$id") or tree.get("id")) if isinstance(tree, dict) else None
    return value.removesuffix("#") if isinstance(value, str) else ""


def _pointed(tree: Any, pointer: str, reference: str) -> Any:
    for token in unquote(pointer).split("/")[1:]:
        key = token.replace("~1", "/").replace("~0", "~")
        if isinstance(tree, dict) and key in tree:
            tree = tree[key]
        elif isinstance(tree, list) and key.isdecimal() and len(key) < 10 and int(key) < len(tree):
            tree = tree[int(key)]
        else:
            raise InvalidSchemaError(f"{reference} refers to nothing: there is no {key}")
    return tree


def _subschemas(tree: Any) -> Iterator[Any]:
    waiting = [tree]
    while waiting:
        current = waiting.pop()
        yield current
        if isinstance(current, dict):
            waiting += current.values()
        elif isinstance(current, list):
            waiting += current
