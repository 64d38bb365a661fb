"""Parses Avro schemas."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import islice
from typing import Any, Final

from klamm.schemas.avro.defaults import Defaults
from klamm.schemas.avro.schema import NAMED, PRIMITIVES, AvroError, AvroSchema, Field
from klamm.schemas.avro.text import avro_text
from klamm.schemas.json_text import read_json, write_json
from klamm.schemas.parsed import NAME_LENGTH_MAX
from klamm.tuples import NamedTuple

_SCHEMA_PROPERTIES: Final = frozenset(
    {"doc", "fields", "items", "name", "namespace", "size", "symbols", "values", "type", "aliases"}
)
_FIELD_PROPERTIES: Final = frozenset({"default", "doc", "name", "order", "type", "aliases"})
_ORDERS: Final = ("ascending", "descending", "ignore")
_DEPTH_MAX: Final = 200
_PRIMITIVE_SCHEMAS: Final = {name: AvroSchema(name) for name in PRIMITIVES}
"""One shared instance of each primitive type, because most types in a schema are primitives."""


def parse_avro(text: str, names: dict[str, AvroSchema] | None = None, *, is_new: bool = False) -> AvroSchema:
    """Parse a schema that may use the types in `names`, and add its own types to `names`. Raises AvroError.

    With `is_new`, defaults are validated, and names and namespaces must consist of ASCII letters, digits and
    underscores. As in Avro 1.12, a type may be used before its definition, and an equal definition may be repeated.
    """
    tree = _read(text)
    names = {} if names is None else names
    known = list(names)
    parser = _Parser(names)
    schema = parser.parse(tree, None)
    if missing := next((name for name in parser.used_early if name not in names), None):
        raise AvroError(f"Undefined schema: {missing}")
    if parser.used_early:  # the stored text defines each type at its first use, so it can be nested more deeply
        try:
            _Parser({name: names[name] for name in known}).parse(_read(avro_text(schema, known)), None)
        except RecursionError:
            raise AvroError(f"types are nested in more than {_DEPTH_MAX} levels") from None
    if is_new:
        _check_new(islice(names.values(), len(known), None))
    return schema


class Outline(NamedTuple):
    """The full names of the types that a schema defines, in order, and the types that it only uses.

    A used type has two possible names if it is written without its namespace, such as `("crm.Address", "Address")`.
    """

    defined: list[str]
    undefined: list[tuple[str, ...]]


def outline_of(text: str) -> Outline:
    """Parse a schema without the types that it takes from other files. Raises AvroError."""
    parser = _Parser({})
    parser.parse(_read(text), None)
    return Outline(list(parser.names), [each for each in parser.spellings if parser.names.keys().isdisjoint(each)])


def _read(text: str) -> Any:
    try:
        return read_json(text, allows_comments=True)
    except ValueError as error:
        raise AvroError(f"invalid JSON: {error}") from None


def _check_new(types: Iterable[AvroSchema]) -> None:
    defaults = Defaults()
    for named in types:
        aliases = [alias.rpartition(".")[2] for alias in named.aliases]
        for name in (*named.full_name.split("."), *aliases, *named.symbols, *named.fields_by_name):
            if not (name.isascii() and name.isidentifier()):
                raise AvroError(
                    f"Illegal character in: {name or named.full_name}; "
                    "names and the parts of namespaces must match [A-Za-z_][A-Za-z0-9_]*"
                )
        for field in named.fields:
            if field.schema.type_name in ("float", "double") and field.default in ("NaN", "Infinity", "-Infinity"):
                continue  # Java accepts these strings as defaults
            if field.has_default and not defaults.is_valid(field.schema, field.default):
                value, kind = write_json(field.default), avro_text(field.schema)
                raise AvroError(f"Invalid default for field {field.name}: {value} not a {kind}")


class _Parser:
    def __init__(self, names: dict[str, AvroSchema]) -> None:
        self.names = names
        self.used_early: dict[str, AvroSchema] = {}
        """The types that were used without a definition so far. A later definition fills in the same object."""
        self.spellings: dict[tuple[str, ...], None] = {}
        """The possible names of each of these types."""
        self._unfinished: set[str] = set()
        """The records whose fields are being parsed."""
        self._depth = 0

    def parse(self, tree: Any, space: str | None) -> AvroSchema:
        """Parse one type. `space` is the namespace of the enclosing type."""
        if isinstance(tree, str):
            return _PRIMITIVE_SCHEMAS.get(tree) or self._reference(tree, space)
        self._depth += 1
        if self._depth > _DEPTH_MAX:
            raise AvroError(f"types are nested in more than {_DEPTH_MAX} levels")
        try:
            if isinstance(tree, list):
                return self._union(tree, space)
            if isinstance(tree, dict):
                return self._object(tree, space)
        finally:
            self._depth -= 1
        raise AvroError(f"Schema not yet supported: {write_json(tree)}")

    def _reference(self, name: str, space: str | None) -> AvroSchema:
        schema = self.names.get(name) if "." in name or not space else self.names.get(f"{space}.{name}")
        schema = schema or self.names.get(name)
        return schema or self._undefined(name if "." in name or not space else f"{space}.{name}", name)

    def _undefined(self, full_name: str, written: str) -> AvroSchema:
        self.spellings[(full_name,) if full_name == written else (full_name, written)] = None
        if full_name not in self.used_early:
            schema = self.used_early[full_name] = AvroSchema("record")
            space, _, schema.name = full_name.rpartition(".")
            schema.space = space or None
        return self.used_early[full_name]

    def _union(self, tree: list[Any], space: str | None) -> AvroSchema:
        union = AvroSchema("union")
        names = set()
        for item in tree:
            branch = self.parse(item, space)
            if branch.type_name == "union":
                raise AvroError(f"Nested union: {write_json(tree)}")
            if branch.full_name in names:
                raise AvroError(f"Duplicate in union:{branch.full_name}")
            names.add(branch.full_name)
            union.branches.append(branch)
        return union

    def _object(self, tree: dict[str, Any], space: str | None) -> AvroSchema:
        type_name = tree.get("type")
        if not isinstance(type_name, str):
            raise AvroError(f"No type: {write_json(tree)}")
        if type_name in NAMED:
            return self._named(type_name, tree, space)
        if type_name == "array" or type_name == "map":
            schema = AvroSchema(type_name)
            key, title = ("items", "Array") if type_name == "array" else ("values", "Map")
            if tree.get(key) is None:
                raise AvroError(f"{title} has no {key} type: {write_json(tree)}")
            schema.of = self.parse(tree[key], space)
        elif type_name in PRIMITIVES:
            schema = AvroSchema(type_name)
        else:
            return self._reference(type_name, space)
        schema.props = {key: value for key, value in tree.items() if key not in _SCHEMA_PROPERTIES}
        return schema

    def _named(self, type_name: str, tree: dict[str, Any], space: str | None) -> AvroSchema:
        schema = AvroSchema(type_name)
        name, own_space = _text(tree, "name"), _text(tree, "namespace")
        if name is None:
            raise AvroError(f"No name in schema: {write_json(tree)}")
        head, dot, last = name.rpartition(".")
        schema.name = _valid_name(last)
        if dot:
            schema.space = head or None
        elif own_space is not None:
            schema.space = own_space or None
        else:
            schema.space = space or None
        if len(schema.full_name) > NAME_LENGTH_MAX:
            raise AvroError(f"the full name of a type can have up to {NAME_LENGTH_MAX} characters")
        known = self.names.get(schema.full_name)
        if schema.full_name in PRIMITIVES or schema.full_name in self._unfinished:
            raise AvroError(f"Can't redefine: {schema.full_name}")
        if known is None:
            schema = self.used_early.get(schema.full_name, schema)
        schema.set_type(type_name)
        schema.doc = _text(tree, "doc")
        for alias in _names(tree.get("aliases"), tree):
            schema.aliases.append(alias if "." in alias or not schema.space else f"{schema.space}.{alias}")
        self.names.setdefault(schema.full_name, schema)
        reserved = _SCHEMA_PROPERTIES
        if type_name == "enum":
            reserved = reserved | {"default"}
            _read_enum(schema, tree)
        elif type_name == "fixed":
            _read_fixed(schema, tree)
        else:
            self._unfinished.add(schema.full_name)
            self._read_fields(schema, tree)
            self._unfinished.remove(schema.full_name)
        schema.props = {key: value for key, value in tree.items() if key not in reserved}
        if known is not None and _compared(known, is_definition=True) != _compared(schema, is_definition=True):
            raise AvroError(f"Can't redefine: {schema.full_name}")
        return known or schema

    def _read_fields(self, schema: AvroSchema, tree: dict[str, Any]) -> None:
        rows = tree.get("fields")
        if not isinstance(rows, list):
            raise AvroError(f"Record has no fields: {write_json(tree)}")
        for position, row in enumerate(rows):
            name = _text(row, "name") if isinstance(row, dict) else None
            if name is None:
                raise AvroError(f"No field name: {write_json(row)}")
            if row.get("type") is None:
                raise AvroError(f"No field type: {write_json(row)}")
            field = Field(_valid_name(name), self.parse(row["type"], schema.space), position)
            field.doc = _text(row, "doc")
            field.aliases = _names(row.get("aliases"), row)
            if "order" in row:
                field.order = str(row["order"]).lower()
                if field.order not in _ORDERS:
                    raise AvroError(f"the order of field {name} must be one of {', '.join(_ORDERS)}")
            if "default" in row:
                field.has_default, field.default = True, row["default"]
            field.props = {key: value for key, value in row.items() if key not in _FIELD_PROPERTIES}
            existing = schema.fields_by_name.get(name)
            if existing is not None:
                raise AvroError(f"Duplicate field {name} in record {schema.full_name}: {field} and {existing}.")
            schema.fields_by_name[name] = field
            schema.fields.append(field)


def _compared(schema: AvroSchema, *, is_definition: bool = False) -> object:
    """Return what Java compares in two definitions: all but the docs, the aliases and an enum's default.

    A named type inside a definition counts only by its name, because its own definitions have been compared.
    """
    if schema.type_name in NAMED and not is_definition:
        return schema.full_name
    inner = [_compared(each) for each in (*schema.branches, schema.of) if each is not None]
    fields = [
        (field.name, _compared(field.schema), field.has_default, field.default, field.order, field.props)
        for field in schema.fields
    ]
    type_name = "record" if schema.type_name == "error" else schema.type_name
    return type_name, inner, fields, schema.symbols, schema.size, schema.props


def _read_enum(schema: AvroSchema, tree: dict[str, Any]) -> None:
    symbols = tree.get("symbols")
    if not isinstance(symbols, list):
        raise AvroError(f"Enum has no symbols: {write_json(tree)}")
    seen = set()
    for symbol in symbols:
        name = _valid_name(symbol if isinstance(symbol, str) else "")
        if name in seen:
            raise AvroError(f"Duplicate enum symbol: {name}")
        seen.add(name)
        schema.symbols.append(name)
    schema.default = _text(tree, "default")
    if schema.default is not None and schema.default not in seen:
        raise AvroError(
            f"The Enum Default: {schema.default} is not in the enum symbol set: [{', '.join(schema.symbols)}]"
        )


def _read_fixed(schema: AvroSchema, tree: dict[str, Any]) -> None:
    size = tree.get("size")
    if not isinstance(size, int) or isinstance(size, bool):
        raise AvroError(f"Invalid or no size: {write_json(tree)}")
    if size < 0:
        raise AvroError(f"Malformed data. Length is negative: {size}")
    schema.size = size


def _text(tree: dict[str, Any], key: str) -> str | None:
    value = tree.get(key)
    return value if isinstance(value, str) else None


def _names(aliases: Any, tree: dict[str, Any]) -> list[str]:
    if aliases is None:
        return []
    if not isinstance(aliases, list) or not all(isinstance(alias, str) for alias in aliases):
        raise AvroError(f"aliases not an array: {write_json(tree)}")
    return list(dict.fromkeys(aliases))


def _valid_name(name: str) -> str:
    if not name:
        raise AvroError("Empty name")
    if not (name[0].isalpha() or name[0] == "_"):
        raise AvroError(f"Illegal initial character: {name}")
    if not all(character.isalnum() or character == "_" for character in name):
        raise AvroError(f"Illegal character in: {name}")
    return name
