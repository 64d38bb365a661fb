"""Parses schemas of all kinds with their references."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial, reduce
from operator import or_
from typing import TYPE_CHECKING, Final

from klamm.registry.errors import RegistryError, invalid_schema
from klamm.registry.stored_schema import KINDS, SchemaContent, StoredSchema, subject_of
from klamm.schemas.kinds import parse
from klamm.schemas.parsed import InvalidSchemaError, ParsedSchema, Referenced
from klamm.schemas.subjects import context_of, split_subject

if TYPE_CHECKING:
    from klamm.registry.state import RegistryState

_CACHED_MAX: Final = 2000
_CACHED_LENGTH_MAX: Final = 4_000_000
"""The maximum total length of the cached schema texts. A parsed schema takes about ten times the memory of its text."""
REFERENCED_MAX: Final = 1000
"""The maximum number of schemas that one schema can reference, directly or transitively."""
_REFERENCED_LENGTH_MAX: Final = 10_000_000

_Target = tuple[str, str, int]
"""A reference as (name, context-qualified subject, version)."""


class SchemaParser:
    """Parses schemas with their references, and caches the results for compatibility checks."""

    def __init__(self, state: RegistryState) -> None:
        self._state = state
        self._parsed: OrderedDict[tuple[str, str, str, bool], tuple[ParsedSchema, int]] = OrderedDict()
        """An LRU cache of (parsed schema, text length)."""
        self._length = 0
        self._removals = 0

    def parse(self, content: SchemaContent, subject: str, *, is_new: bool = False) -> ParsedSchema:
        """Parse a subject's schema, with stricter checks if `is_new` is set. Raises InvalidSchemaError."""
        if self._removals != self._state.removals:
            self._removals = self._state.removals
            self._parsed.clear()
            self._length = 0
        return self._cached(content, subject, is_new, lambda: self._referenced(content, subject))

    def _cached(
        self, content: SchemaContent, subject: str, is_new: bool, referenced: Callable[[], Sequence[Referenced]]
    ) -> ParsedSchema:
        key = (content.kind, content.guid, context_of(subject), is_new)
        known = self._parsed.get(key)
        if known is not None:
            self._parsed.move_to_end(key)
            parsed, _ = known
            return parsed
        parsed = parse(content.kind, content.text, referenced(), is_new)
        self._parsed[key] = parsed, len(content.text)
        self._length += len(content.text)
        while len(self._parsed) > _CACHED_MAX or self._length > _CACHED_LENGTH_MAX:
            _, (_, length) = self._parsed.popitem(last=False)
            self._length -= length
        return parsed

    def _referenced(self, content: SchemaContent, subject: str) -> Sequence[Referenced]:
        """Return all transitively referenced schemas in dependency order. Each is parsed at most once."""
        stored = self._in_order(content, subject)
        places = {target: place for place, target in enumerate(stored)}
        parsed: list[Referenced] = []
        reached: list[int] = []
        """For each parsed schema, a bit mask with its own index and the indexes of all schemas that it references."""

        def chosen(mask: int) -> list[Referenced]:
            return [item for place, item in enumerate(parsed) if mask >> place & 1]

        for (name, _, _), item in stored.items():
            mask = reduce(or_, (reached[places[inner]] for inner in _targets(item.content, item.subject)), 0)
            parsed.append(Referenced(name, self._cached(item.content, item.subject, False, partial(chosen, mask))))
            reached.append(mask | 1 << len(reached))
        return parsed

    def _in_order(self, content: SchemaContent, subject: str) -> dict[_Target, StoredSchema]:
        """Resolve references depth-first, dependencies first. Raises InvalidSchemaError for missing or cyclic ones."""
        ordered: dict[_Target, StoredSchema] = {}
        begun: dict[_Target, StoredSchema] = {}
        waiting, length = [_targets(content, subject)], 0
        while waiting:
            target = next(waiting[-1], None)
            if target is None:
                waiting.pop()
                ordered.update([begun.popitem()] if begun else [])
            elif target not in ordered:
                _, wanted, version = target
                stored = self._state.version(wanted, version, deleted=True)
                if stored is None:
                    context, unqualified = split_subject(wanted)
                    name = unqualified if context == context_of(subject) else wanted
                    raise InvalidSchemaError(f'No schema reference found for subject "{name}" and version {version}')
                if target in begun:
                    raise InvalidSchemaError(f"version {stored.version} of {stored.subject} refers to itself")
                begun[target] = stored
                length += len(stored.content.text)
                if len(ordered) + len(begun) > REFERENCED_MAX or length > _REFERENCED_LENGTH_MAX:
                    raise InvalidSchemaError(
                        f"a schema can refer to up to {REFERENCED_MAX:,} others, directly or not, "
                        f"with {_REFERENCED_LENGTH_MAX:,} characters together"
                    )
                waiting.append(_targets(stored.content, stored.subject))
        return ordered


def _targets(content: SchemaContent, parent: str) -> Iterator[_Target]:
    return ((reference.name, subject_of(reference, parent), reference.version) for reference in content.references)


def check_kind(kind: str) -> None:
    """Raise RegistryError if `kind` is not a known schema type."""
    if kind not in KINDS:
        raise invalid_schema(f"Invalid schema type {kind}")


def described(content: SchemaContent, subject: str, error: InvalidSchemaError) -> RegistryError:
    """Build the API error for an invalid schema, with Confluent's message."""
    references = ", ".join(
        f"{{name='{name}', subject='{where}', version={version}}}" for name, where, version in content.references
    )
    schema = (
        f"{{subject={subject},version=null,id=null,guid={content.guid},schemaType={content.kind},"
        f"references=[{references}],metadata={_java_text(content.metadata)},ruleSet=null,schema={content.text},"
        "schemaTags=null,ts=null,deleted=null}"
    )
    return invalid_schema(
        f"Invalid schema of type {content.kind}, details: Invalid schema {schema} with refs [{references}] "
        f"of type {content.kind}, details: {error}"
    )


def _java_text(metadata: Mapping[str, object] | None) -> str:
    return "null" if metadata is None else f"Metadata{metadata}"
