"""Compares an old JSON Schema with a new one, and lists every change that can break readers.

A change is breaking if the new schema rejects a value that the old one accepts. The changes have Confluent's names,
which use the term "content model" for what an object does with undeclared properties, or a tuple with further items:
an open model accepts all, a closed one rejects all, and a partially open one has a schema for them (`Node.rest`).
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Sequence
from typing import Final

from klamm.metadata.hash_order import in_hash_order
from klamm.schemas.json_schema.keywords import LIMITS, Change, limit_change
from klamm.schemas.json_schema.matching import matches_all
from klamm.schemas.json_schema.node import Node
from klamm.schemas.json_schema.property_patterns import matches
from klamm.schemas.parsed import CHANGES_MAX, StepCounter
from klamm.tuples import NamedTuple

LENIENT: Final = frozenset(
    {
        "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
        "REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL",
        "ADDITIONAL_PROPERTIES_REMOVED",
        "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
        "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
        "ADDITIONAL_PROPERTIES_NARROWED",
        "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
    }
)
"""The breaking changes that the compatibility policy LENIENT allows."""
_LEAVES: Final = frozenset({"any", "boolean", "const", "integer", "none", "null", "number", "string"})
"""The kinds of nodes that have no subschemas. Comparing them is too cheap to cache."""
_GUESSES_MAX: Final = 3
"""How many likely partners of a subschema are tried before all the others."""

Path = tuple[str, ...]
_PairKey = tuple[int, int]
"""The `id()`s of an old and a new node."""


class _Breaking(NamedTuple):
    """The result of comparing two incompatible nodes. Holding the nodes keeps their `id()`s from being reused."""

    old: Node
    new: Node
    path_length: int
    changes: list[Change]

    def changes_at(self, path: Path) -> list[Change]:
        """Return the changes as if the nodes had been compared at `path`."""
        return [Change(kind, (*path, *where[self.path_length :])) for kind, where in self.changes]


class Comparison:
    """Compares two schemas. The methods return the breaking changes from `old` to `new` at `path`."""

    def __init__(self, *, is_lenient: bool) -> None:
        self._allowed = LENIENT if is_lenient else frozenset[str]()
        self._compatible: dict[_PairKey, tuple[Node, Node]] = {}
        """The pairs of nodes that are compatible or still being compared, in the order of their comparison.

        The dict's values are the nodes themselves. That keeps the nodes alive, so that their `id()`s are not reused.
        """
        self._breaking: dict[_PairKey, _Breaking] = {}
        self._work = StepCounter()
        self._numbers: dict[Hashable, int] = {}
        self._number_of: dict[int, int] = {}
        """A cache of the results of `_number`, keyed by the `id()` of a JSON array or object."""

    def compare(self, old: Node, new: Node, path: Path = ()) -> list[Change]:
        """Return the breaking changes from `old` to `new`. Raises InvalidSchemaError if that takes too many steps."""
        self._work.take(3)
        if old.kind in _LEAVES and new.kind in _LEAVES:
            return self._compare(old, new, path)
        key = (id(old), id(new))
        if key in self._compatible:
            return []
        path_cost = len(path) // 8  # each change holds a copy of the path
        if known := self._breaking.get(key):
            self._work.take(len(known.changes) * (1 + path_cost))
            return known.changes_at(path)
        self._work.take(8 + path_cost)
        self._compatible[key] = old, new  # a recursive type is assumed compatible; the outer comparison decides
        changes = self._compare(old, new, path)[:CHANGES_MAX]
        if changes:
            self._withdraw_assumption(key)
            self._work.take(len(changes))
            self._breaking[key] = _Breaking(old, new, len(path), changes)
        return changes

    def _withdraw_assumption(self, key: _PairKey) -> None:
        """Forget that a pair is compatible, and all later pairs too, because their results may rely on that."""
        while key in self._compatible:
            self._compatible.popitem()

    def _compare(self, old: Node, new: Node, path: Path) -> list[Change]:
        if old.criterion != new.criterion and self._are_compatible_parts(old, new, path):
            return []
        if _class(old) != _class(new):
            is_wider = old.kind == "none" or new.kind == "any" or _are_bytes(old, new)
            return [] if is_wider else [Change("TYPE_CHANGED", path)]
        return self._same_class(old, new, path)

    def _report(self, kind: str, path: Path) -> list[Change]:
        """Return a list with this change, or an empty list if the policy allows it."""
        return [] if kind in self._allowed else [Change(kind, path)]

    def _same_class(self, old: Node, new: Node, path: Path) -> list[Change]:
        match _class(old):
            case "object":
                return self._objects(old, new, path)
            case "array":
                return self._arrays(old, new, path)
            case "combined":
                return self._combined(old, new, path)
            case "number":
                return _numbers(old, new, path)
            case "string":
                return _limits(old, new, path, "string")
            case "const":
                return self._constants(old, new, path)
            case "enum":
                return self._enums(old, new, path)
            case "not":
                return self._negations(old, new, path)
        return []

    def _negations(self, old: Node, new: Node, path: Path) -> list[Change]:
        # What the new schema forbids has to be forbidden by the old one, so the direction is reversed.
        if self.compare(new.child(new.tree["not"]), old.child(old.tree["not"]), path):
            return [Change("NOT_TYPE_EXTENDED", (*path, "not"))]
        return []

    # --- combinations

    def _are_compatible_parts(self, old: Node, new: Node, path: Path) -> bool:
        """Return whether a single subschema of an allOf, anyOf or oneOf proves that `old` and `new` are compatible."""
        if new.kind == "combined":
            adds_alternatives = old.kind != "combined" and new.criterion != "allOf"  # A becomes anyOf(A, B)
            if adds_alternatives or len(new.parts) == 1:
                return any(not self.compare(old, part, path) for part in new.parts)
        if old.kind == "combined":
            drops_conditions = new.kind != "combined" and old.criterion == "allOf"  # allOf(A, B) becomes A
            if drops_conditions or len(old.parts) == 1:
                return any(not self.compare(part, new, path) for part in old.parts)
        return False

    def _combined(self, old: Node, new: Node, path: Path) -> list[Change]:
        if not _is_criterion_compatible(old, new):
            return [Change("COMBINED_TYPE_CHANGED", path)]
        changes = []
        old_parts, new_parts = self._distinct(old.parts), self._distinct(new.parts)
        if len(old_parts) < len(new_parts) and new.criterion == "allOf":
            changes.append(Change("PRODUCT_TYPE_EXTENDED", path))
        elif len(old_parts) > len(new_parts) and old.criterion != "allOf":
            changes.append(Change("SUM_TYPE_NARROWED", path))
        if not self._have_partners(old_parts, new_parts, path):
            changes.append(Change("COMBINED_TYPE_SUBSCHEMAS_CHANGED", path))
        return changes

    def _distinct(self, parts: Iterable[Node]) -> list[Node]:
        distinct: dict[tuple[str, int], Node] = {}
        for part in parts:
            self._work.take()
            distinct.setdefault((part.kind, self._number(part.tree)), part)
        return list(distinct.values())

    def _have_partners(self, old: Sequence[Node], new: Sequence[Node], path: Path) -> bool:
        """Return whether each subschema in the shorter list has a compatible partner of its own in the other list."""

        def new_fits_old(new_index: int, old_index: int) -> bool:
            return not self.compare(old[old_index], new[new_index], path)

        def old_fits_new(old_index: int, new_index: int) -> bool:
            return not self.compare(old[old_index], new[new_index], path)

        if len(old) > len(new):
            return matches_all(self._likely_partners(new, old), len(old), new_fits_old)
        return matches_all(self._likely_partners(old, new), len(new), old_fits_new)

    def _likely_partners(self, parts: Sequence[Node], candidates: Sequence[Node]) -> list[list[int]]:
        """Return, for each part, the indexes of candidates that share a mark with it which no other candidate has."""
        owners: dict[Hashable, int | None] = {}  # None for a mark that occurs more than once
        for index, candidate in enumerate(candidates):
            for mark in self._marks(candidate):
                owners[mark] = None if mark in owners else index
        guesses = []
        for part in parts:
            indexes = [owners.get(mark) for mark in self._marks(part)]
            guesses.append([index for index in indexes if index is not None][:_GUESSES_MAX])
        return guesses

    def _marks(self, part: Node) -> list[Hashable]:
        """Return features (content, title, properties) that help to guess which subschema corresponds to `part`."""
        properties = part.value("properties") or {}
        self._work.take(len(properties) // 4)
        marks: list[Hashable] = [(part.kind, self._number(part.tree))]
        for keyword in ("const", "title"):
            value = part.value(keyword)
            if value is not None:
                marks.append((keyword, self._number(value)))
        marks += [(name, self._number(schema)) for name, schema in properties.items()]
        marks += properties.keys()
        return marks

    # --- values

    def _number(self, value: object) -> int:
        """Return a number that identifies a JSON value, so that values can be compared quickly.

        Equal values get the same number.
        """
        if not isinstance(value, dict | list):
            return self._numbers.setdefault(value, len(self._numbers))
        if id(value) not in self._number_of:
            key: Hashable
            if isinstance(value, dict):
                key = frozenset(zip(value, map(self._number, value.values()), strict=True))
            else:
                key = tuple(map(self._number, value))
            self._number_of[id(value)] = self._numbers.setdefault(key, len(self._numbers))
        return self._number_of[id(value)]

    def _constants(self, old: Node, new: Node, path: Path) -> list[Change]:
        if self._number(old.tree["const"]) == self._number(new.tree["const"]):
            return []
        return [Change("ENUM_ARRAY_CHANGED", (*path, "const"))]

    def _enums(self, old: Node, new: Node, path: Path) -> list[Change]:
        self._work.take(len(old.tree["enum"]) + len(new.tree["enum"]))
        before = set(map(self._number, old.tree["enum"]))
        after = set(map(self._number, new.tree["enum"]))
        if before <= after:
            return []
        kind = "ENUM_ARRAY_NARROWED" if after <= before else "ENUM_ARRAY_CHANGED"
        return [Change(kind, (*path, "enum"))]

    # --- objects

    def _objects(self, old: Node, new: Node, path: Path) -> list[Change]:
        changes = []
        self._work.take(len(old.properties) + len(new.properties) + len(new.required))
        for name in in_hash_order(new.required):
            is_in_both = name in old.properties and name in new.properties
            if is_in_both and name not in old.required and not _has_default(new.properties[name]):
                changes.append(Change("REQUIRED_ATTRIBUTE_ADDED", (*path, "required", name)))
        for name in in_hash_order([*old.properties, *new.properties]):
            here = (*path, "properties", name)
            if name not in new.properties:
                changes += self._removed_property(old.properties[name], name, new, here)
            elif name not in old.properties:
                changes += self._added_property(old, name, new, here)
            else:
                changes += self.compare(old.properties[name], new.properties[name], here)
            del changes[CHANGES_MAX:]
        changes += self._dependencies(old, new, path)
        changes += self._rest(old, new, (*path, "additionalProperties"), "ADDITIONAL_PROPERTIES")
        return changes + _limits(old, new, path, "object")

    def _removed_property(self, removed: Node, name: str, new: Node, path: Path) -> list[Change]:
        """Check that the new object still accepts the values of a property that it no longer declares."""
        if _is_open(new):
            return []
        rest = self._rest_schema(new, name)
        if rest is None:
            if _accepts_nothing(removed):
                return []
            return self._report("PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL", path)
        changes = self.compare(removed, rest, path)
        if changes:
            changes += self._report("PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL", path)
        return changes

    def _added_property(self, old: Node, name: str, new: Node, path: Path) -> list[Change]:
        """Check that a newly declared property accepts what the old object accepted under that name."""
        added = new.properties[name]
        is_required = name in new.required
        if _is_open(old):
            if added.kind == "any":
                return []
            if not is_required:
                return self._report("OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", path)
            if _has_default(added):
                return self._report("REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL", path)
            return self._report("REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", path)
        rest = self._rest_schema(old, name)
        changes = [] if rest is None else self.compare(rest, added, path)
        if changes:
            changes += self._report("PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL", path)
        if is_required and not _has_default(added):
            changes.append(Change("REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL", path))
        return changes

    def _rest_schema(self, node: Node, name: str) -> Node | None:
        """Return the schema for an undeclared property, from `patternProperties` or `additionalProperties`, or None."""
        for pattern, schema in node.patterns.items():
            self._work.take(4 * (len(pattern) + len(name)))
            if matches(pattern, name):
                return schema
        return None if _accepts_nothing(node.rest) else node.rest

    def _rest(self, old: Node, new: Node, path: Path, name: str) -> list[Change]:
        """Compare `additionalProperties` or `additionalItems`. `name` is the prefix of the changes' names."""
        if new.rest is None or _accepts_nothing(old.rest):
            return []
        if _accepts_nothing(new.rest):
            return self._report(f"{name}_REMOVED", path)
        if old.rest is None:
            return self._report(f"{name}_NARROWED", path)
        return self.compare(old.rest, new.rest, path)

    def _dependencies(self, old: Node, new: Node, path: Path) -> list[Change]:
        """Compare what each property requires if it is present: a list of other properties, or a schema."""
        changes = []
        before, after = _dependencies(old), _dependencies(new)
        for name in in_hash_order([*before, *after]):
            here = (*path, "dependencies", name)
            earlier, later = before.get(name), after.get(name)
            self._work.take(1 + sum(len(names) for names in (earlier, later) if isinstance(names, list)))
            if later is None:
                continue
            if isinstance(later, list):
                changes += _dependency_arrays(earlier, later, here)
            elif earlier is None or isinstance(earlier, list):
                changes.append(Change("DEPENDENCY_SCHEMA_ADDED", here))
            else:
                changes += self.compare(old.child(earlier), new.child(later), here)
        return changes

    # --- arrays

    def _arrays(self, old: Node, new: Node, path: Path) -> list[Change]:
        changes = []
        here = (*path, "items")
        if new.items is not None:
            if old.items is None:
                changes.append(Change("SCHEMA_ADDED", here))
            else:
                changes += self.compare(old.items, new.items, here)
        for index in range(max(len(old.tuple), len(new.tuple))):
            self._work.take()
            del changes[CHANGES_MAX:]
            item = (*here, str(index))
            if index >= len(new.tuple):
                changes += self._removed_item(old.tuple[index], new, item)
            elif index >= len(old.tuple):
                changes += self._added_item(old, new.tuple[index], item)
            else:
                changes += self.compare(old.tuple[index], new.tuple[index], item)
        changes += self._rest(old, new, (*path, "additionalItems"), "ADDITIONAL_ITEMS")
        return changes + _limits(old, new, path, "array")

    def _removed_item(self, removed: Node, new: Node, path: Path) -> list[Change]:
        """Check that the new tuple still accepts the values of an item that it no longer declares."""
        if new.rest is None:
            return []
        if _accepts_nothing(new.rest):
            if _accepts_nothing(removed):
                return []
            return [Change("ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL", path)]
        changes = self.compare(removed, new.rest, path)
        if not changes:
            return []
        return [*changes, Change("ITEM_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL", path)]

    def _added_item(self, old: Node, added: Node, path: Path) -> list[Change]:
        """Check that a newly declared item accepts what the old tuple accepted at that position."""
        if old.rest is None:
            if added.kind == "any":
                return []
            return [Change("ITEM_ADDED_TO_OPEN_CONTENT_MODEL", path)]
        if _accepts_nothing(old.rest):
            return []
        changes = self.compare(old.rest, added, path)
        if not changes:
            return []
        return [*changes, Change("ITEM_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL", path)]


def _class(node: Node) -> str:
    """Return the node's kind, with integers counted as numbers."""
    return "number" if node.kind == "integer" else node.kind


def _accepts_nothing(node: Node | None) -> bool:
    """Return whether the node is the schema `false`."""
    return node is not None and node.kind == "none"


def _is_criterion_compatible(old: Node, new: Node) -> bool:
    """Return whether a combination may change from the old keyword (allOf, anyOf or oneOf) to the new one."""
    if new.criterion in (old.criterion, "anyOf"):
        return True
    # With only one subschema, the three keywords are equivalent.
    is_old_single, is_new_single = len(old.parts) == 1, len(new.parts) == 1
    if is_old_single and (is_new_single or new.criterion != "allOf"):
        return True
    return is_new_single and old.criterion == "allOf"


def _numbers(old: Node, new: Node, path: Path) -> list[Change]:
    changes = _limits(old, new, path, "number")
    if old.kind == "number" and new.kind == "integer":
        changes.append(Change("TYPE_NARROWED", path))
    return changes


def _dependency_arrays(earlier: object, later: list[str], path: Path) -> list[Change]:
    """Compare the properties that a property now requires with its earlier dependency, which can be of any form."""
    if not later:
        return []
    if not isinstance(earlier, list) or not earlier:
        return [Change("DEPENDENCY_ARRAY_ADDED", path)]
    if set(later) <= set(earlier):
        return []
    if set(earlier) <= set(later):
        return [Change("DEPENDENCY_ARRAY_EXTENDED", path)]
    return [Change("DEPENDENCY_ARRAY_CHANGED", path)]


def _are_bytes(old: Node, new: Node) -> bool:
    """Return whether one schema is a string, the other is a number, and both have the Kafka Connect type `bytes`.

    Such schemas are treated as the same type, because Connect writes decimals as either strings or numbers.
    """
    return {_class(old), _class(new)} == {"string", "number"} and (
        old.value("connect.type") == new.value("connect.type") == "bytes"
    )


def _has_default(node: Node) -> bool:
    return isinstance(node.tree, dict) and "default" in node.tree


def _is_open(node: Node) -> bool:
    """Return whether undeclared properties can have any value (an open content model)."""
    return node.rest is None and not node.patterns


def _dependencies(node: Node) -> dict[str, object]:
    dependencies: dict[str, object] = {}
    for keyword in ("dependencies", "dependentRequired", "dependentSchemas"):
        dependencies.update(node.value(keyword) or {})
    return dependencies


def _limits(old: Node, new: Node, path: Path, kind: str) -> list[Change]:
    changes = (limit_change(limit, old.value(limit.keyword), new.value(limit.keyword), path) for limit in LIMITS[kind])
    return [change for change in changes if change is not None]
