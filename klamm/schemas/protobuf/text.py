"""The text of a .proto file as Confluent's registry stores it."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from typing import Final

from klamm.schemas.protobuf.tree import (
    MAX,
    Enum,
    Extend,
    Field,
    File,
    Group,
    Message,
    Method,
    OneOf,
    Option,
    Range,
    Service,
)

_QUOTED_WORD: Final = re.compile(r'"[A-Za-z0-9_]+"')


def proto_text(file: File) -> str:
    head = f'syntax = "{file.syntax}";\n' if file.syntax else ""
    head += f"package {file.package};\n" if file.package else ""
    imports = [f'import {item.kind + " " if item.kind else ""}"{item.path}";\n' for item in file.imports]
    types = [_message(message) for message in file.messages] + [_enum(enum) for enum in file.enums]
    sections = [
        imports,
        [_option_statement(option) for option in file.options],
        types,
        [_extend(extend) for extend in file.extends],
        [_service(service) for service in file.services],
    ]
    return head + _sections(sections)


def _sections(sections: Iterable[Sequence[str]]) -> str:
    """Each section that is not empty, after an empty line."""
    return "".join("\n" + "".join(section) for section in sections if section)


def _indented(text: str) -> str:
    # `splitlines` would also split strings with other separators, such as U+0085.
    return "".join(f"  {line}\n" for line in text.removesuffix("\n").split("\n"))


def _block(head: str, sections: Iterable[Sequence[str]]) -> str:
    """Empty lines between sections are not indented, unless the whole block is in another one."""
    body = _sections([_indented(text) for text in section] for section in sections)
    return f"{head} {{{body}}}\n"


def _message(message: Message) -> str:
    return _block(
        f"message {message.name}",
        [
            [f"reserved {_ranges(ranges)};\n" for ranges in message.reserved],
            [_option_statement(option) for option in message.options],
            [_field(field) for field in message.fields],
            [_one_of(one_of) for one_of in message.one_ofs],
            [f"extensions {_ranges(ranges)};\n" for ranges in message.extensions],
            [_group(group) for group in message.groups],
            [_message(inner) for inner in message.messages] + [_enum(enum) for enum in message.enums],
            [_extend(extend) for extend in message.extends],
        ],
    )


def _field(field: Field) -> str:
    kind = f"map<{field.key}, {field.value}>" if field.type == "map" else field.type
    label = f"{field.label} " if field.label else ""
    options = [
        # Confluent's registry stores the default of bytes without quotes. Only a word can be read again without them.
        Option(option.name, option.value[1:-1])
        if (field.type, option.name) == ("bytes", "default") and _QUOTED_WORD.fullmatch(option.value)
        else option
        for option in field.options
    ]
    return f"{label}{kind} {field.name} = {field.number}{_inline(options)};\n"


def _group(group: Group) -> str:
    label = f"{group.label} " if group.label else ""
    return _block(f"{label}group {group.name} = {group.number}", [[_field(field) for field in group.fields]])


def _one_of(one_of: OneOf) -> str:
    options = [_option_statement(option) for option in one_of.options]
    fields = [_field(field) for field in one_of.fields]
    return _block(f"oneof {one_of.name}", [options, fields, [_group(group) for group in one_of.groups]])


def _enum(enum: Enum) -> str:
    values = [f"{value.name} = {value.number}{_inline(value.options)};\n" for value in enum.values]
    reserved = [f"reserved {_ranges(ranges)};\n" for ranges in enum.reserved]
    return _block(f"enum {enum.name}", [reserved, [_option_statement(option) for option in enum.options], values])


def _extend(extend: Extend) -> str:
    return _block(f"extend {extend.name}", [[_field(field) for field in extend.fields]])


def _service(service: Service) -> str:
    options = [_option_statement(option) for option in service.options]
    return _block(f"service {service.name}", [options, [_method(method) for method in service.methods]])


def _method(method: Method) -> str:
    request = f"{'stream ' if method.streams_requests else ''}{method.request}"
    response = f"{'stream ' if method.streams_responses else ''}{method.response}"
    head = f"rpc {method.name} ({request}) returns ({response})"
    options = [_option_statement(option) for option in method.options]
    return _block(head, [options]) if options else f"{head};\n"


def _option_statement(option: Option) -> str:
    return f"option {option.name} = {option.value};\n"


def _inline(options: Sequence[Option]) -> str:
    """The options of a field. One is on the same line, more have a line each."""
    if not options:
        return ""
    texts = [f"{option.name} = {option.value}" for option in _in_order(options)]
    return f" [{texts[0]}]" if len(texts) == 1 else " [\n  " + ",\n  ".join(texts) + "\n]"


def _in_order(options: Sequence[Option]) -> list[Option]:
    special = ("default", "json_name")
    last = [option for name in special for option in options if option.name == name]
    return [option for option in options if option.name not in special] + last


def _ranges(ranges: Sequence[Range | str]) -> str:
    texts = []
    for item in ranges:
        if isinstance(item, str):
            texts.append(f'"{item}"')
        else:
            end = "max" if item.end == MAX else str(item.end)
            texts.append(str(item.start) if item.start == item.end else f"{item.start} to {end}")
    return ", ".join(texts)
