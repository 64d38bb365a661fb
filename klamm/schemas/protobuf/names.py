"""Resolves type and extension names in .proto files."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import cache, cached_property

from klamm.schemas.parsed import NAME_LENGTH_MAX, InvalidSchemaError
from klamm.schemas.protobuf.built_in import PATHS, built_in
from klamm.schemas.protobuf.tree import SCALARS, Enum, Field, File, Message, Type
from klamm.tuples import NamedTuple


class ResolvedType(NamedTuple):
    """A resolved type, with its full name and the file that defines it."""

    name: str
    type: Type
    file: File


def joined(scope: str, name: str) -> str:
    return f"{scope}.{name}" if scope else name


def top_names(item: File | Message) -> list[str]:
    return [message.name for message in item.messages] + [enum.name for enum in item.enums]


def types_of(file: File) -> Iterator[tuple[str, Type]]:
    """Yield all messages and enums of a file, with their full names."""
    waiting: list[tuple[str, Sequence[Type]]] = [(file.package, [*file.messages, *file.enums])]
    while waiting:
        scope, items = waiting.pop()
        for item in items:
            name = joined(scope, item.name)
            if len(name) > NAME_LENGTH_MAX:
                raise InvalidSchemaError(f"the full name of a type can have up to {NAME_LENGTH_MAX} characters")
            yield name, item
            if isinstance(item, Message):
                waiting.append((name, [*item.all_messages(), *item.enums]))


@cache
def built_in_types(prefix: str) -> dict[str, ResolvedType]:
    return {name: resolved for path in PATHS[prefix] for name, resolved in TypeResolver(built_in(path), ()).own.items()}


def _candidates(name: str, scope: str) -> Iterator[str]:
    """Yield the full names that `name` could refer to from `scope`, innermost first."""
    if name.startswith("."):
        yield name[1:]
        return
    while scope:
        yield f"{scope}.{name}"
        scope = scope.rpartition(".")[0]
    yield name


class TypeResolver:
    """The types that a file can use: its own, those of referenced files, and the built-in ones.

    `others` holds the referenced files with their reference names, in dependency order.
    """

    def __init__(self, file: File, others: Sequence[tuple[str, TypeResolver]]) -> None:
        self.file, self.others = file, others
        self.own = {name: ResolvedType(name, item, file) for name, item in types_of(file)}

    @cached_property
    def referenced(self) -> dict[str, ResolvedType]:
        return {name: resolved for _, names in self.others for name, resolved in names.own.items()}

    def find(self, name: str, scope: str, *, is_exact: bool = False) -> ResolvedType | None:
        """Resolve a type name from within `scope`, a message or package. Returns None if it is unknown."""
        for candidate in _candidates(name, scope):
            resolved = self.own.get(candidate) or self.referenced.get(candidate)
            for prefix in PATHS:
                if resolved is None and candidate.startswith(prefix):
                    resolved = built_in_types(prefix).get(candidate)
            if resolved is not None:
                return resolved
        if not is_exact and name.startswith(f".{scope}.") and name[1:].startswith(tuple(PATHS)):
            # In the former text format, a normalized name in a built-in package simply has the scope as its prefix.
            return self.find(name[len(scope) + 2 :], scope, is_exact=True)
        return None

    def as_map(self, field: Field, scope: str) -> Field:
        """Convert a field whose type is a map entry message into a map field. Other fields are returned unchanged."""
        resolved = None if field.type in SCALARS or field.type == "map" else self.find(field.type, scope)
        if resolved is None or isinstance(resolved.type, Enum) or not resolved.type.is_map_entry():
            return field
        key, value = resolved.type.by_number()
        return Field(field.name, field.number, "map", "", key.type, value.type, field.options)

    @cached_property
    def own_extensions(self) -> dict[str, Field]:
        owners: list[tuple[str, File | Message]] = [(self.file.package, self.file)]
        owners += [(name, item) for name, item, _ in self.own.values() if isinstance(item, Message)]
        return {
            joined(scope, field.name): field
            for scope, owner in owners
            for extend in owner.extends
            for field in extend.fields
        }

    @cached_property
    def _extensions(self) -> dict[str, Field]:
        extensions = TypeResolver(built_in("confluent/meta.proto"), ()).own_extensions
        for names in (*(names for _, names in self.others), self):
            extensions.update(names.own_extensions)
        return extensions

    def extension(self, name: str, scope: str) -> tuple[str, Field] | None:
        """Resolve an extension's name, and return its full name and field, or None."""
        known = self._extensions
        return next(((name, known[name]) for name in _candidates(name, scope) if name in known), None)

    @cached_property
    def _files(self) -> dict[str, File]:
        return {path: names.file for path, names in self.others}

    def imported(self, path: str) -> File | None:
        is_built_in = path not in self._files and any(path in paths for paths in PATHS.values())
        return built_in(path) if is_built_in else self._files.get(path)
