"""Serializes values for a JSON Schema. The values are plain JSON, and are validated with `jsonschema` before writing.

A `$ref` can only point to schemas that are referenced in the registry, and to the drafts' metaschemas. Each of them is
read by its own draft. The keyword `format` is not validated, because the standard makes it only an annotation.
"""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from fractions import Fraction
from functools import cache, lru_cache, partial, reduce
from typing import Any, Final

import regex
from jsonschema import Draft7Validator, ValidationError, validators
from jsonschema.exceptions import UnknownType
from referencing import Registry, Resource
from referencing.exceptions import NoSuchResource, Unresolvable
from referencing.jsonschema import specification_with

from klamm.schemas.budget import CHARACTERS_PER_ITEM, enter, leave, spend
from klamm.schemas.exact_json import FromObject, decimal_of, json_bytes, read_exact, write_exact
from klamm.schemas.json_matching import json_matches, read_like_python
from klamm.schemas.json_schema.example import example
from klamm.schemas.values import MismatchError

_Errors = Iterator[ValidationError]

_KEYWORD_LEVELS: Final = 220
"""The maximum depth of nested keyword checks during validation.

Each nesting level of a value uses about two checks: `properties` and `$ref`.
"""
_KEYWORD_ITEMS: Final = 3
"""The budget cost of checking one keyword, in items."""
_QUICK_MATCH_S, _MATCH_S, _SLOW_MATCH_ITEMS = 0.005, 1.0, 100_000
_REPEATS: Final = re.compile(r"(\)?)\{(\d{1,9})")
_REPEATS_MAX: Final = 20_000
"""The maximum number of copies that counted repetitions such as `(ab){100}` may create in one pattern.

It is limited because the `regex` library expands a repetition into copies of the subexpression.
"""
_MAY_BACKTRACK: Final = re.compile(r"\)[*+{]|(?:[*+{][^*+{]*+){3}")
_DIGITS_MAX: Final = 1000
_FILTER_KEYWORDS: Final = frozenset(
    {
        "$ref",
        "allOf",
        "anyOf",
        "type",
        "properties",
        "patternProperties",
        "additionalProperties",
        "items",
        "prefixItems",
    }
)
_SCALAR_KEYWORDS: Final = frozenset(
    {"enum", "const", "pattern", "minLength", "maxLength", "minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum"}
)
_MISPLACED: Final = (TypeError, AttributeError, UnknownType)
"""The exceptions that the libraries raise for a keyword that is invalid in the schema's draft.

Imported schemas can contain such keywords.
"""


class JsonSchemaCodec:
    """The `Codec` for a JSON Schema. `referenced` maps reference names to the texts of the referenced schemas."""

    def __init__(self, text: str, referenced: Mapping[str, str]) -> None:
        tree = read_exact(text)
        root = tree if isinstance(tree, dict) else {}
        self.name = str(root.get("title") or "")
        draft = _draft_of(tree, Draft7Validator)
        others = {name: read_exact(other) for name, other in referenced.items()}
        # `jsonschema` checks unevaluatedProperties with `re`, which has no timeout, so skip it if a pattern may be
        # slow.
        ignored = "unevaluatedProperties" if _may_backtrack([tree, *others.values()]) else ""
        resources = {name: _resource(other, ignored, draft) for name, other in others.items()}
        registry: Registry[Any] = Registry(retrieve=partial(_retrieve, resources))  # type: ignore[call-arg]
        self._root = _resource(tree, ignored, draft)
        try:
            self._registry = registry.with_resources([*resources.items(), (self._root.id() or "", self._root)])
            with suppress(*_MISPLACED):
                self._registry = self._registry.crawl()  # once, instead of for each value
            self._validator = _counting(draft)(self._root.contents, registry=self._registry)
            self._draft = draft
        except _MISPLACED:
            raise ValueError("it must be an object or a boolean, and its id a string") from None

    def read(self, data: bytes, *, is_readable: bool) -> Any:
        spend(len(data) // 8)
        return read_exact(data.decode())

    def write(self, value: Any, *, is_standard: bool = False) -> bytes:
        _validate(self._validator, value)
        return json_bytes(write_exact(value))

    def write_passed(self, value: Any) -> tuple[bytes, str]:
        return self.write(value), ""

    def matches(self, data: bytes, wanted: Any) -> bool:
        spend(len(data) // 8)
        return json_matches(read_like_python(data.decode()), wanted)

    def check_filter(self, wanted: Any) -> None:
        _validate(_for_filters(self._draft)(self._root.contents, registry=self._registry), wanted)

    def example(self) -> Any:
        try:
            return example(self._root.contents, self._registry.resolver_with_root(self._root))
        except (Unresolvable, ArithmeticError, *_MISPLACED) as error:
            raise ValueError(f"the schema is not valid: {error}") from None


def _validate(validator: Any, value: Any) -> None:
    try:
        error = next(validator.iter_errors(_brief(value)), None)
    except Unresolvable as missing:
        raise ValueError(f"the schema refers to {missing.ref}, which is not among its references") from None
    if error is None:
        return
    while error.context:  # report the alternative that matched furthest
        error = max(error.context, key=lambda inner: len(inner.path))
    raise reduce(MismatchError.at, reversed(error.absolute_path), MismatchError(error.message[:300]))


def _retrieve(resources: Mapping[str, Resource[Any]], address: str) -> Resource[Any]:
    """Return the referenced schema that a `$ref` address points to.

    The reference's name only has to be a suffix of the address, because the library has already joined relative names
    to the `$id`. The longest such name is the right one: `billing/address.json` before `address.json`.
    """
    for name, resource in sorted(resources.items(), key=lambda item: -len(item[0].lstrip("./"))):
        if f"/{address}".endswith(f"/{name.lstrip('./')}"):
            return resource
    raise NoSuchResource(ref=address)  # type: ignore[call-arg]


def _may_backtrack(tree: Any) -> bool:
    """Return whether any `patternProperties` expression in a schema could backtrack for a long time."""
    if not isinstance(tree, dict):
        return isinstance(tree, list) and any(map(_may_backtrack, tree))
    patterns = tree.get("patternProperties")
    return (isinstance(patterns, dict) and any(map(_is_risky, patterns))) or any(map(_may_backtrack, tree.values()))


def _is_risky(pattern: str) -> bool:
    try:
        return bool(_MAY_BACKTRACK.search(pattern)) or not re.compile(pattern)
    except (re.error, OverflowError):
        return True


def _draft_of(schema: Any, default: Any) -> Any:
    """Return the validator class for the draft that a schema's `$schema` names, or `default`."""
    if not isinstance(schema, dict) or not isinstance(url := schema.get("$schema"), str):
        return default
    dialect = url.replace("https://json-schema.org/draft-0", "http://json-schema.org/draft-0")
    return validators.validator_for({"$schema": dialect}, default=default)


def _resource(tree: Any, ignored: str, default_draft: Any) -> Resource[Any]:
    draft = _draft_of(tree, default_draft)
    return specification_with(draft.ID_OF(draft.META_SCHEMA)).create_resource(_prepared(tree, ignored, draft))


def _prepared(tree: Any, ignored: str, draft: Any) -> Any:
    """Copy a schema without the keyword `ignored`. Each part notes its draft, because a `$ref` can point to any."""
    if isinstance(tree, list):
        return _List(_prepared(item, ignored, draft) for item in tree)
    if not isinstance(tree, dict):
        return tree
    draft = _draft_of(tree, draft)
    schema = _Schema(
        (name, item if name in ("const", "enum") else _prepared(item, ignored, draft))
        for name, item in tree.items()
        if not ignored or name != ignored
    )
    schema.draft = draft
    return schema


class _Object(dict[str, Any]):
    """A dict with a short `repr`.

    It saves time because `jsonschema` calls `repr` for every validation error, even for alternatives that it then
    discards.
    """

    def __repr__(self) -> str:
        return "{...}"


class _Schema(_Object):
    draft: Any
    last_validator: Any = None
    """It is reused, because creating a validator takes longer than checking a scalar."""


class _List(list[Any]):
    def __repr__(self) -> str:
        return repr(self[:10]) if not any(isinstance(item, list) for item in self[:10]) else "[...]"


def _brief(value: Any) -> Any:
    spend()
    if isinstance(value, bytes):
        raise MismatchError(f"JSON cannot express {value!r:.80}; pass a string, or for raw bytes serialize=False")
    if not isinstance(value, (dict, list)):
        return value
    enter()
    brief = _List(map(_brief, value)) if isinstance(value, list) else _Object({k: _brief(v) for k, v in value.items()})
    leave()
    return brief


@cache
def _counting(draft: Any) -> Any:
    keywords = draft.VALIDATORS | {name: check for name, check in _OWN_KEYWORDS.items() if name in draft.VALIDATORS}
    counted = {name: partial(_counted, name in ("type", "$ref"), check) for name, check in keywords.items()}
    return _extended(draft, counted, _counting)


@cache
def _for_filters(draft: Any) -> Any:
    """Return a validator that skips each keyword that a filter can fail only because it lacks some fields."""
    checks = _counting(draft).VALIDATORS
    kept = {name: checks[name] for name in checks.keys() & _FILTER_KEYWORDS}
    kept |= {name: partial(_if_plain_scalar, checks[name]) for name in checks.keys() & _SCALAR_KEYWORDS}
    if "oneOf" in checks:  # a part of a value can fit several alternatives
        kept["oneOf"] = checks["anyOf"]
    return _extended(draft, dict.fromkeys(checks, lambda *_: ()) | kept, _for_filters)


def _extended(draft: Any, keywords: Mapping[str, Any], of_draft: Callable[[Any], Any]) -> Any:
    """Return a validator class with these keywords, which hands a schema of another draft to `of_draft(other)`.

    `jsonschema` itself would switch to its plain validators, which do not charge the work budget.
    """
    extended: Any = validators.extend(draft, keywords)  # type: ignore[no-untyped-call]
    usual_descend = extended.descend

    def class_for(schema: Any) -> Any:
        return of_draft(schema.draft if isinstance(schema, _Schema) else _draft_of(schema, draft))

    def evolve(validator: Any, schema: Any, _resolver: Any = None) -> Any:
        resolver = _resolver or validator._resolver
        if not isinstance(schema, _Schema):
            return class_for(schema)(schema, _resolver=resolver)
        kind, last = of_draft(schema.draft), schema.last_validator
        if type(last) is not kind or last._resolver is not resolver:
            last = schema.last_validator = kind(schema, _resolver=resolver)
        return last

    def descend(
        validator: Any, instance: Any, schema: Any, path: Any = None, schema_path: Any = None, resolver: Any = None
    ) -> Any:
        if class_for(schema) is not extended:
            return evolve(validator, schema).descend(instance, schema, path, schema_path, resolver)
        if resolver is None and isinstance(schema, _Schema) and "$id" not in schema and "id" not in schema:
            resolver = validator._resolver  # only an id changes the base address, which the library finds out slowly
        return usual_descend(validator, instance, schema, path, schema_path, resolver)

    extended.evolve, extended.descend = evolve, descend
    return extended


def _if_plain_scalar(check: Callable[..., Any], validator: Any, wanted: Any, value: Any, schema: Any) -> Any:
    """Apply a keyword, except to an object or list, and to a time or UUID, which also matches other spellings."""
    return [] if isinstance(value, dict | list | FromObject) else check(validator, wanted, value, schema)


def _counted(
    is_shallow: bool, check: Callable[..., Any], validator: Any, wanted: Any, value: Any, schema: Any
) -> list[Any]:
    """Validate a value against one keyword, and charge the budget for that.

    Returns a list with at most the first error.
    """
    items = _KEYWORD_ITEMS + (len(value) // CHARACTERS_PER_ITEM if isinstance(value, str) else 0)
    if not is_shallow:
        size = len(wanted) if isinstance(wanted, (dict, list)) else 0
        items += (size + (len(value) if isinstance(value, (dict, list)) else 0)) // 2
    enter(items, _KEYWORD_LEVELS)
    try:
        for error in check(validator, wanted, value, schema) or ():
            return [error]
    except _MISPLACED:
        pass
    finally:
        leave()
    return []


def _is_found(pattern: str, text: str) -> bool | None:
    """Return whether `pattern` occurs in `text`, or None if the pattern is unsupported (Java supports more syntax)."""
    if (compiled := _compiled(pattern)) is None:
        return None
    with suppress(TimeoutError):
        return compiled.search(text, timeout=_QUICK_MATCH_S, concurrent=False) is not None
    spend(_SLOW_MATCH_ITEMS)
    try:
        return compiled.search(text, timeout=_MATCH_S, concurrent=True) is not None
    except TimeoutError:
        raise ValueError(f"the pattern {pattern[:100]} takes more than {_MATCH_S:g} s to match a string") from None


@lru_cache(maxsize=256)
def _compiled(pattern: str) -> Any:
    counts = [(bool(group), max(int(count), 1)) for group, count in _REPEATS.findall(pattern)]
    of_groups = math.prod(count for is_group, count in counts if is_group)
    if of_groups * max((count for is_group, count in counts if not is_group), default=1) > _REPEATS_MAX:
        return None
    try:
        return regex.compile(pattern, regex.V0, cache_pattern=False)
    except (regex.error, ValueError):
        return None


def _pattern(validator: Any, pattern: str, value: Any, schema: Any) -> _Errors:
    if isinstance(value, str) and _is_found(pattern, value) is False:
        yield ValidationError(f"{value[:100]!r} does not match {pattern!r}")


def _pattern_properties(validator: Any, patterns: Any, value: Any, schema: Any) -> _Errors:
    if not isinstance(value, dict):
        return
    for name, item in value.items():
        spend(len(patterns))
        for pattern, inner in patterns.items():
            if _is_found(pattern, name):
                yield from validator.descend(item, inner, path=name)


def _additional_properties(validator: Any, inner: Any, value: Any, schema: Any) -> _Errors:
    if not isinstance(value, dict):
        return
    known, patterns = schema.get("properties", ()), schema.get("patternProperties", ())
    for name, item in value.items():
        spend(len(patterns))
        if name not in known and all(_is_found(pattern, name) is False for pattern in patterns):
            if inner is False:
                yield ValidationError(f"the schema has no property {name!r}")
            yield from validator.descend(item, inner, path=name)


def _unique_items(validator: Any, is_unique: Any, value: Any, schema: Any) -> _Errors:
    if is_unique and isinstance(value, list) and len({_hashable(item) for item in value}) < len(value):
        yield ValidationError("the items of the list are not unique")


def _hashable(value: Any) -> object:
    spend()
    if isinstance(value, dict):
        return frozenset((name, _hashable(item)) for name, item in value.items())
    if isinstance(value, list):
        return tuple(map(_hashable, value))
    if isinstance(value, bool):
        return repr(value).encode()  # in Python, True would equal 1
    if isinstance(value, str):
        return value
    return decimal_of(value)


def _multiple_of(validator: Any, unit: Any, value: Any, schema: Any) -> _Errors:
    number, step = None if isinstance(value, str) else decimal_of(value), decimal_of(unit)
    if number is None or not step:
        return
    if max(max(abs(each.adjusted()), len(each.as_tuple().digits)) for each in (number, step)) > _DIGITS_MAX:
        raise ValueError(f"multipleOf is checked for numbers of up to {_DIGITS_MAX} digits")
    if Fraction(number) % Fraction(step):
        yield ValidationError(f"{value!r} is not a multiple of {unit!r}")


_OWN_KEYWORDS: Final = {
    # The library's versions use `re`, which has no timeout.
    "pattern": _pattern,
    "patternProperties": _pattern_properties,
    "additionalProperties": _additional_properties,
    "uniqueItems": _unique_items,  # the library's version is O(n²)
    "multipleOf": _multiple_of,  # with floats, 0.07 is not a multiple of 0.01
}
