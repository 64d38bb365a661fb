"""Prints a .proto file exactly as Confluent's registry stores it."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from typing import Final

from klamm.schemas.parsed import InvalidSchemaError
from klamm.schemas.protobuf.strings import stored_string, without_quotes
from klamm.schemas.protobuf.tree import (
    MAX,
    Enum,
    Extend,
    Extensions,
    Field,
    File,
    Group,
    Message,
    Method,
    OneOf,
    Option,
    Range,
    Service,
    Value,
)

_WORD: Final = re.compile(r"[\w.+-]+", re.ASCII)
_QUOTED_WORD: Final = re.compile(r'"\w+"', re.ASCII)
_SPECIAL: Final = ("default", "json_name")
_LENGTH_MAX: Final = 1 << 25
"""The maximum length of a printed block.

It is limited because indentation can make the printed text of a deeply nested file a hundred times longer than the
source.
"""


def proto_text(file: File, *, is_normal: bool = False, is_former: bool = False) -> str:
    """Print a .proto file.

    `is_normal` means that the options are already sorted. If `is_former` is set, this prints the former text
    format (see `ParsedSchema.former_text`).
    """
    return _Printer(is_normal and not is_former, is_former).file(file)


class _Printer:
    def __init__(self, is_ordered: bool, is_former: bool) -> None:
        self._is_ordered, self._is_former = is_ordered, is_former

    def file(self, file: File) -> str:
        head = f'syntax = "{file.syntax}";\n' if file.syntax else ""
        head += f"package {file.package};\n" if file.package else ""
        imports = file.imports if self._is_former else file.kept_imports()
        sections = [
            [f'import {item.kind + " " if item.kind else ""}"{item.path}";\n' for item in imports],
            self._statements(file.options),
            self._types(file),
            [self._extend(extend) for extend in file.extends],
            [self._service(service) for service in file.services],
        ]
        return head + _sections(sections)

    def _types(self, owner: File | Message) -> list[str]:
        return [self._message(message) for message in owner.messages] + [self._enum(enum) for enum in owner.enums]

    def _message(self, message: Message) -> str:
        groups = [self._group(group) for group in message.groups]
        extensions = [self._extensions(statement) for statement in message.extensions]
        extends, types = [self._extend(extend) for extend in message.extends], self._types(message)
        sections = [
            self._reserved(message),
            self._statements(message.options),
            self._fields(message.fields),
            [self._one_of(one_of) for one_of in message.one_ofs],
            *([extensions, groups, types, extends] if self._is_former else [groups, extensions, extends, types]),
        ]
        return _block(f"message {message.name}", sections)

    def _fields(self, fields: Iterable[Field]) -> list[str]:
        return [self._field(field) for field in fields]

    def _field(self, field: Field) -> str:
        kind = f"map<{field.key}, {field.value}>" if field.type == "map" else field.type
        label = f"{field.label} " if field.label else ""
        options = field.options
        if not self._is_ordered:
            options = sorted(options, key=lambda option: _SPECIAL.index(option.name) if option.name in _SPECIAL else -1)
        return f"{label}{kind} {field.name} = {field.number}{self._inline(options, field.type)};\n"

    def _group(self, group: Group) -> str:
        label = f"{group.label} " if group.label else ""
        return _block(f"{label}group {group.name} = {group.number}", [self._fields(group.fields)])

    def _one_of(self, one_of: OneOf) -> str:
        groups = [self._group(group) for group in one_of.groups]
        return _block(f"oneof {one_of.name}", [self._statements(one_of.options), self._fields(one_of.fields), groups])

    def _enum(self, enum: Enum) -> str:
        reserved, options = self._reserved(enum), self._statements(enum.options)
        values = [f"{value.name} = {value.number}{self._inline(value.options)};\n" for value in enum.values]
        sections = [reserved, options, values] if self._is_former else [reserved + options + values]
        return _block(f"enum {enum.name}", sections)

    def _extend(self, extend: Extend) -> str:
        return _block(f"extend {extend.name}", [self._fields(extend.fields)])

    def _service(self, service: Service) -> str:
        methods = [self._method(method) for method in service.methods]
        return _block(f"service {service.name}", [self._statements(service.options), methods])

    def _method(self, method: Method) -> str:
        request = f"{'stream ' if method.streams_requests else ''}{method.request}"
        response = f"{'stream ' if method.streams_responses else ''}{method.response}"
        head = f"rpc {method.name} ({request}) returns ({response})"
        if not method.options:
            return f"{head};\n"
        text = _block(head, [self._statements(method.options)])
        return text if self._is_former else f"{text[:-1]};\n"

    def _reserved(self, owner: Message | Enum) -> list[str]:
        return [f"reserved {self._ranges(items)};\n" for items in owner.reserved]

    def _extensions(self, statement: Extensions) -> str:
        options = "" if self._is_former else self._inline(statement.options)
        return f"extensions {self._ranges(statement.ranges)}{options};\n"

    def _ranges(self, items: Sequence[Range | str]) -> str:
        texts = []
        for item in items:
            if isinstance(item, str):
                texts.append(f'"{item}"')
            elif item.is_single or (self._is_former and item.start == item.end):
                texts.append(str(item.start))
            else:
                is_max = item.end == MAX or (item.end > MAX and not self._is_former)
                texts.append(f"{item.start} to {'max' if is_max else item.end}")
        return ", ".join(texts)

    # --- options

    def _statements(self, options: Iterable[Option]) -> list[str]:
        return [f"option {self._option(option)};\n" for option in options]

    def _inline(self, options: Sequence[Option], field_type: str = "") -> str:
        """Format a field's options in square brackets."""
        return f" {_short_list([self._option(option, field_type) for option in options])}" if options else ""

    def _option(self, option: Option, field_type: str = "") -> str:
        value = option.value
        if isinstance(value, str) and field_type and option.name in _SPECIAL:
            text = self._special(value, field_type if option.name == "default" else "string")
        elif self._is_former:
            text = option.tokens or str(value)
        else:
            text = _short_list([_value(item) for item in value]) if isinstance(value, list) else _value(value)
        return f"{option.name} = {text}"

    def _special(self, value: str, kind: str) -> str:
        """Format the value of the option `default` or `json_name`.

        Confluent's registry quotes only strings. klamm also quotes values that would not parse without quotes.
        """
        if kind == "bytes":
            return value[1:-1] if _QUOTED_WORD.fullmatch(value) else value
        if self._is_former:
            return value
        is_word = kind != "string" and _WORD.fullmatch(without_quotes(value))
        return without_quotes(value) if is_word else stored_string(value)


def _value(value: Value) -> str:
    if isinstance(value, dict):
        return "{\n" + _lines([f"{name}: {_value(item)}" for name, item in value.items()]) + "}"
    if isinstance(value, list):
        return "[\n" + _lines([_value(item) for item in value]) + "]"
    return stored_string(value) if value.startswith('"') else value


def _short_list(texts: Sequence[str]) -> str:
    """Format a list: on one line if it has one item, and otherwise with one line per item."""
    return f"[{texts[0]}]" if len(texts) == 1 else f"[\n{_lines(texts)}]"


def _lines(texts: Sequence[str]) -> str:
    return _indented(",\n".join(texts)) if texts else ""


def _sections(sections: Iterable[Sequence[str]]) -> str:
    """Join the non-empty sections, each preceded by a blank line."""
    return "".join("\n" + "".join(section) for section in sections if section)


def _indented(text: str) -> str:
    if len(text) > _LENGTH_MAX:
        raise InvalidSchemaError("the schema is too large with the indentation of its stored text")
    return "  " + text.removesuffix("\n").replace("\n", "\n  ") + "\n"


def _block(head: str, sections: Iterable[Sequence[str]]) -> str:
    """Format `head` followed by a block in braces.

    A blank line separates the sections. Only enclosing blocks indent that blank line, this block does not.
    """
    body = _sections([_indented("".join(section))] for section in sections if section)
    return f"{head} {{{body}}}\n"
