"""Checks whether data written with one Avro schema can be read with another, and lists all incompatibilities."""

from __future__ import annotations

from typing import Final

from klamm.schemas.avro.schema import NAMED, PRIMITIVES, AvroSchema, Field
from klamm.schemas.parsed import CHANGES_MAX, StepCounter
from klamm.tuples import NamedTuple

_PROMOTIONS: Final = {
    "long": frozenset({"int"}),
    "float": frozenset({"int", "long"}),
    "double": frozenset({"int", "long", "float"}),
    "bytes": frozenset({"string"}),
    "string": frozenset({"bytes"}),
}
"""Maps a reader's type to the other writer types that it can read. Avro calls this promotion."""


class Difference(NamedTuple):
    """One incompatibility. `kind` and `detail` match those of Avro's Java library."""

    kind: str
    path: tuple[str, ...]
    detail: str


def differences(reader: AvroSchema, writer: AvroSchema) -> list[Difference]:
    """Return the reasons why `reader` cannot read data written with `writer`, if any."""
    return _Comparison().compare(reader, writer, ())


class _Comparison:
    def __init__(self) -> None:
        self._results: dict[tuple[int, int], list[Difference]] = {}
        self._branches: dict[int, dict[str, list[AvroSchema]]] = {}
        self._work = StepCounter()

    def compare(self, reader: AvroSchema, writer: AvroSchema, path: tuple[str, ...]) -> list[Difference]:
        self._work.take()
        if reader.type_name in PRIMITIVES and writer.type_name in PRIMITIVES:
            return self._calculate(reader, writer, path)
        key = (id(reader), id(writer))
        known = self._results.get(key)
        if known is not None:
            return known
        self._work.take(8 + len(path) // 8 + len(reader.fields) + (len(reader.symbols) + len(writer.symbols)) // 8)
        self._results[key] = []  # a recursive type is assumed compatible; the outer comparison decides
        problems = self._results[key] = self._calculate(reader, writer, path)[:CHANGES_MAX]
        return problems

    def _calculate(self, reader: AvroSchema, writer: AvroSchema, path: tuple[str, ...]) -> list[Difference]:
        kind = reader.type_name
        if writer.type_name == "union":
            return self._from_union(reader, writer, path)
        if kind == "union":
            if any(not self.compare(branch, writer, path) for branch in self._candidates(reader, writer)):
                return []
            return [_lacks(writer, path)]
        if kind != writer.type_name and not (reader.is_record and writer.is_record):
            if writer.type_name in _PROMOTIONS.get(kind, ()):
                return []
            detail = f"reader type: {_java_type(reader)} not compatible with writer type: {_java_type(writer)}"
            return [Difference("TYPE_MISMATCH", path, detail)]
        if reader.of is not None and writer.of is not None:
            return self.compare(reader.of, writer.of, (*path, "items" if kind == "array" else "values"))
        if reader.is_record:
            return _name_difference(reader, writer, path) + self._fields(reader, writer, (*path, "fields"))
        if kind == "enum":
            return _name_difference(reader, writer, path) + _missing_symbols(reader, writer, path)
        if kind == "fixed":
            problems = _name_difference(reader, writer, path)
            if reader.size != writer.size:
                detail = f"expected: {writer.size}, found: {reader.size}"
                problems.append(Difference("FIXED_SIZE_MISMATCH", (*path, "size"), detail))
            return problems
        return []

    def _candidates(self, union: AvroSchema, writer: AvroSchema) -> list[AvroSchema]:
        """Return the union branches that might read `writer`. For a named type, the name or an alias must match."""
        if id(union) not in self._branches:
            index = self._branches[id(union)] = {}
            for branch in union.branches:
                self._work.take(1 + len(branch.aliases))
                for name in (branch.name, *branch.aliases):
                    index.setdefault(name, []).append(branch)
        index = self._branches[id(union)]
        names = dict.fromkeys((writer.name, writer.full_name)) if writer.type_name in NAMED else ("",)
        return [branch for name in names for branch in index.get(name, ())]

    def _from_union(self, reader: AvroSchema, writer: AvroSchema, path: tuple[str, ...]) -> list[Difference]:
        problems: list[Difference] = []
        for index, branch in enumerate(writer.branches):
            here = (*path, str(index))
            missing = self.compare(reader, branch, here)
            if missing:
                problems += [_lacks(branch, here)] if reader.type_name == "union" else missing
                del problems[CHANGES_MAX:]
        return problems

    def _fields(self, reader: AvroSchema, writer: AvroSchema, path: tuple[str, ...]) -> list[Difference]:
        problems: list[Difference] = []
        for field in reader.fields:
            here = (*path, str(field.position))
            written = _written_field(field, writer)
            if written is not None:
                problems += self.compare(field.schema, written.schema, (*here, "type"))
            elif not field.has_default:
                if field.schema.type_name == "enum" and field.schema.default is not None:
                    problems += self.compare(field.schema, writer, (*here, "type"))
                else:
                    problems.append(Difference("READER_FIELD_MISSING_DEFAULT_VALUE", here, field.name))
            self._work.take(len(field.aliases))
            del problems[CHANGES_MAX:]
        return problems


def _written_field(field: Field, writer: AvroSchema) -> Field | None:
    for name in (field.name, *field.aliases):
        if name in writer.fields_by_name:
            return writer.fields_by_name[name]
    return None


def _name_difference(reader: AvroSchema, writer: AvroSchema, path: tuple[str, ...]) -> list[Difference]:
    if reader.name == writer.name or writer.full_name in reader.aliases:
        return []
    return [Difference("NAME_MISMATCH", (*path, "name"), f"expected: {writer.full_name}")]


def _missing_symbols(reader: AvroSchema, writer: AvroSchema, path: tuple[str, ...]) -> list[Difference]:
    missing = sorted(set(writer.symbols) - set(reader.symbols))
    if not missing or reader.default is not None:
        return []
    return [Difference("MISSING_ENUM_SYMBOLS", (*path, "symbols"), f"[{', '.join(missing)}]")]


def _lacks(writer: AvroSchema, path: tuple[str, ...]) -> Difference:
    return Difference("MISSING_UNION_BRANCH", path, f"reader union lacking writer type: {_java_type(writer)}")


def _java_type(schema: AvroSchema) -> str:
    return "RECORD" if schema.is_record else schema.type_name.upper()


_DESCRIPTIONS: Final = {
    "TYPE_MISMATCH": "The type (path '{path}') of a field in the {reader} schema does not match with the {writer} "
    "schema",
    "NAME_MISMATCH": "The name of the schema has changed (path '{path}')",
    "FIXED_SIZE_MISMATCH": "The size of FIXED type field at path '{path}' in the {reader} schema does not match with "
    "the {writer} schema",
    "MISSING_ENUM_SYMBOLS": "The {reader} schema is missing enum symbols '{detail}' at path '{path}' in the {writer} "
    "schema",
    "MISSING_UNION_BRANCH": "The {reader} schema is missing a type inside a union field at path '{path}' in the "
    "{writer} schema",
    "READER_FIELD_MISSING_DEFAULT_VALUE": "The field '{detail}' at path '{path}' in the {reader} schema has no default "
    "value and is missing in the {writer} schema",
}


def message(difference: Difference, reader: str, writer: str) -> str:
    """Format an incompatibility as the API's message.

    `reader` and `writer` are the labels "new" and "old", in either order.
    """
    kind, path, detail = difference
    description = _DESCRIPTIONS[kind].format(path="/" + "/".join(path), detail=detail, reader=reader, writer=writer)
    return f"{{errorType:'{kind}', description:'{description}', additionalInfo:'{detail}'}}"
