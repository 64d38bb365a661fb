"""Compares an old JSON Schema with a new one, and lists every change that can break readers."""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Sequence
from typing import Any, Final

from klamm.metadata.hash_order import in_hash_order
from klamm.schemas.json_schema.keywords import LIMITS, Change, limit_change
from klamm.schemas.json_schema.matching import matches_all
from klamm.schemas.json_schema.node import Node
from klamm.schemas.json_schema.property_patterns import matches
from klamm.schemas.parsed import CHANGES_MAX, StepCounter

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

Path = tuple[str, ...]


class Comparison:
    """Compares two schemas. The methods return the breaking changes from `old` to `new` at `path`."""

    def __init__(self, *, is_lenient: bool) -> None:
        self._allowed = LENIENT if is_lenient else frozenset[str]()
        self._compatible: dict[tuple[int, int], tuple[Node, Node]] = {}
        """The pairs of nodes that are compatible or still being compared, keyed by their `id()`s.

        The dict's values are the nodes themselves. That keeps the nodes alive, so that their `id()`s are not reused.
        """
        self._breaking: dict[tuple[int, int], tuple[Node, Node, int, list[Change]]] = {}
        """The pairs of nodes that are known to be incompatible, keyed by their `id()`s.

        Each value has the two nodes, the length of the path at which they were compared, and their breaking changes.
        """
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
        if key in self._breaking:
            _, _, length, known = self._breaking[key]
            self._work.take(len(known) * (1 + len(path) // 8))
            return [Change(kind, (*path, *where[length:])) for kind, where in known]
        self._work.take(8 + len(path) // 8)
        self._compatible[key] = old, new  # a recursive type is assumed compatible; the outer comparison decides
        changes = self._compare(old, new, path)[:CHANGES_MAX]
        if changes:
            while self._compatible.popitem()[0] != key:
                pass  # later entries relied on the assumption that this pair is compatible
            self._work.take(len(changes))
            self._breaking[key] = old, new, len(path), changes
        return changes

    def _compare(self, old: Node, new: Node, path: Path) -> list[Change]:
        if old.criterion != new.criterion and self._are_compatible_parts(old, new, path):
            return []
        if _class(old) != _class(new):
            is_wider = old.kind == "none" or new.kind == "any" or _are_bytes(old, new)
            return [] if is_wider else [Change("TYPE_CHANGED", path)]
        return self._same_class(old, new, path)

    def _report(self, kind: str, path: Path) -> list[Change]:
        return [] if kind in self._allowed else [Change(kind, path)]

    def _same_class(self, old: Node, new: Node, path: Path) -> list[Change]:
        kind = _class(old)
        if kind == "object":
            return self._objects(old, new, path)
        if kind == "array":
            return self._arrays(old, new, path)
        if kind == "combined":
            return self._combined(old, new, path)
        if kind == "number":
            changes = _limits(old, new, path, kind)
            if old.kind == "number" and new.kind == "integer":
                changes.append(Change("TYPE_NARROWED", path))
            return changes
        if kind in ("enum", "const"):
            return self._values(old, new, path, kind)
        if kind == "not":
            # What the new schema forbids has to be forbidden by the old one.
            changes = self.compare(new.child(new.tree["not"]), old.child(old.tree["not"]), path)
            return [Change("NOT_TYPE_EXTENDED", (*path, "not"))] if changes else []
        return _limits(old, new, path, kind) if kind == "string" else []

    # --- combinations

    def _are_compatible_parts(self, old: Node, new: Node, path: Path) -> bool:
        """Return whether a single subschema of an allOf, anyOf or oneOf proves that `old` and `new` are compatible."""
        if new.kind == "combined" and (len(new.parts) == 1 or (old.kind != "combined" and new.criterion != "allOf")):
            return any(not self.compare(old, part, path) for part in new.parts)
        if old.kind == "combined" and (len(old.parts) == 1 or (new.kind != "combined" and old.criterion == "allOf")):
            return any(not self.compare(part, new, path) for part in old.parts)
        return False

    def _combined(self, old: Node, new: Node, path: Path) -> list[Change]:
        # With only one subschema, allOf, anyOf and oneOf are equivalent.
        is_extended = len(old.parts) == 1 and (new.criterion != "allOf" or len(new.parts) == 1)
        is_narrowed = len(new.parts) == 1 and old.criterion == "allOf"
        if new.criterion not in (old.criterion, "anyOf") and not (is_extended or is_narrowed):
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
        """Return whether each subschema in the shorter list can be paired with a different compatible one in the other
        list.
        """
        is_swapped = len(old) > len(new)
        few, many = (new, old) if is_swapped else (old, new)

        def fits(left: int, right: int) -> bool:
            pair = (many[right], few[left]) if is_swapped else (few[left], many[right])
            return not self.compare(*pair, path)

        places: dict[Hashable, int | None] = {}
        for index, part in enumerate(many):
            for mark in self._marks(part):
                places[mark] = None if mark in places else index
        guesses = [[place for place in map(places.get, self._marks(part)) if place is not None][:3] for part in few]
        return matches_all(guesses, len(many), fits)

    def _marks(self, part: Node) -> list[Hashable]:
        """Return features (content, title, properties) that help to guess which subschema corresponds to `part`."""
        properties = part.value("properties") or {}
        self._work.take(len(properties) // 4)
        values = [(name, part.value(name)) for name in ("const", "title") if part.value(name) is not None]
        marks = [(name, self._number(value)) for name, value in ((part.kind, part.tree), *values, *properties.items())]
        return [*marks, *properties]

    def _number(self, value: Any) -> int:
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

    def _values(self, old: Node, new: Node, path: Path, kind: str) -> list[Change]:
        """Compare the values of `enum` or `const`."""
        if kind == "const":
            is_same = self._number(old.tree[kind]) == self._number(new.tree[kind])
            return [] if is_same else [Change("ENUM_ARRAY_CHANGED", (*path, kind))]
        self._work.take(len(old.tree[kind]) + len(new.tree[kind]))
        before, after = (set(map(self._number, node.tree[kind])) for node in (old, new))
        if before <= after:
            return []
        return [Change("ENUM_ARRAY_NARROWED" if after <= before else "ENUM_ARRAY_CHANGED", (*path, kind))]

    # --- objects

    def _objects(self, old: Node, new: Node, path: Path) -> list[Change]:
        changes = []
        self._work.take(len(old.properties) + len(new.properties) + len(new.required))
        for name in in_hash_order(new.required):
            both = name in old.properties and name in new.properties
            if both and name not in old.required and not _has_default(new.properties[name]):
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

    def _removed_property(self, old: Node, name: str, model: Node, path: Path) -> list[Change]:
        if _is_open(model):
            return []
        rest = self._rest_schema(model, name)
        if rest is None:
            return [] if old.kind == "none" else self._report("PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL", path)
        changes = self.compare(old, rest, path)
        if changes:
            changes += self._report("PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL", path)
        return changes

    def _added_property(self, model: Node, name: str, new: Node, path: Path) -> list[Change]:
        added, is_required = new.properties[name], name in new.required
        if _is_open(model):
            if added.kind == "any":
                return []
            prefix = "OPTIONAL_PROPERTY"
            if is_required:
                prefix = "REQUIRED_PROPERTY_WITH_DEFAULT" if _has_default(added) else "REQUIRED_PROPERTY"
            return self._report(f"{prefix}_ADDED_TO_OPEN_CONTENT_MODEL", path)
        rest = self._rest_schema(model, name)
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
        return None if node.rest is None or node.rest.kind == "none" else node.rest

    def _rest(self, old: Node, new: Node, path: Path, name: str) -> list[Change]:
        """Compare `additionalProperties` or `additionalItems`."""
        if new.rest is None:
            return []
        if new.rest.kind == "none":
            return [] if old.rest is not None and old.rest.kind == "none" else self._report(f"{name}_REMOVED", path)
        if old.rest is None:
            return self._report(f"{name}_NARROWED", path)
        return [] if old.rest.kind == "none" else self.compare(old.rest, new.rest, path)

    def _dependencies(self, old: Node, new: Node, path: Path) -> list[Change]:
        changes = []
        before, after = _dependencies(old), _dependencies(new)
        for name in in_hash_order([*before, *after]):
            here, earlier, later = (*path, "dependencies", name), before.get(name), after.get(name)
            self._work.take(1 + sum(len(names) for names in (earlier, later) if isinstance(names, list)))
            if later is None or later == []:
                continue
            if isinstance(later, list):
                if not isinstance(earlier, list) or not earlier:
                    changes.append(Change("DEPENDENCY_ARRAY_ADDED", here))
                elif not set(later) <= set(earlier):
                    is_more = set(earlier) <= set(later)
                    changes.append(Change(f"DEPENDENCY_ARRAY_{'EXTENDED' if is_more else 'CHANGED'}", here))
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

    def _removed_item(self, old: Node, model: Node, path: Path) -> list[Change]:
        if model.rest is None:
            return []
        if model.rest.kind == "none":
            return [] if old.kind == "none" else [Change("ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL", path)]
        changes = self.compare(old, model.rest, path)
        return changes and [*changes, Change("ITEM_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL", path)]

    def _added_item(self, model: Node, added: Node, path: Path) -> list[Change]:
        if model.rest is None:
            return [] if added.kind == "any" else [Change("ITEM_ADDED_TO_OPEN_CONTENT_MODEL", path)]
        if model.rest.kind == "none":
            return []
        changes = self.compare(model.rest, added, path)
        return changes and [*changes, Change("ITEM_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL", path)]


def _class(node: Node) -> str:
    return "number" if node.kind == "integer" else node.kind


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
