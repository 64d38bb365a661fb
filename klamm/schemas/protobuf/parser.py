"""Parses .proto files in proto2 and proto3 syntax, and those with an edition for their values."""

from __future__ import annotations

import re
from typing import Final

from klamm.schemas.parsed import NAME_LENGTH_MAX
from klamm.schemas.protobuf.tokens import Tokens
from klamm.schemas.protobuf.tree import (
    MAX,
    Enum,
    EnumValue,
    Extend,
    Extensions,
    Field,
    File,
    Group,
    Import,
    Message,
    Method,
    OneOf,
    Option,
    Range,
    Service,
    Value,
    as_list,
)

_LABELS: Final = ("optional", "required", "repeated")
_DEPTH_MAX: Final = 100
_OPTION_DEPTH_MAX: Final = 32
_RANGES_MAX: Final = 20
_OPTION_NAME: Final = re.compile(r"(?:\([\w.]+\)|\w+)(?:\.(?:\([\w.]+\)|\w+)){0,31}")
_FIELD_NAME: Final = re.compile(r"[\w.]+|\[[\w.]+\]")


class _OptionError(Exception):
    """An option value has balanced brackets, but is neither a valid message nor a valid list."""


def parse_proto(text: str, *, allows_editions: bool = False) -> File:
    """Parse a .proto file. Raises InvalidSchemaError."""
    return _Parser(Tokens(text)).file(allows_editions)


class _Parser:
    def __init__(self, tokens: Tokens) -> None:
        self._tokens = tokens
        self._file = File()
        self._depth = 0

    def file(self, allows_editions: bool) -> File:
        tokens, file = self._tokens, self._file
        while word := tokens.peek():
            if tokens.accept(";") or self._accept_visibility():
                continue
            if word == "edition":
                if not allows_editions:
                    tokens.fail("edition is not currently supported")
                self._edition()
            elif word == "syntax":
                self._syntax()
            elif tokens.accept("package"):
                file.package = tokens.name()
                tokens.expect(";")
            elif tokens.accept("import"):
                self._import()
            elif word == "option":
                file.options.append(self._option_statement())
            elif word == "message":
                file.messages.append(self._message())
            elif word == "enum":
                file.enums.append(self._enum())
            elif word == "extend":
                file.extends.append(self._extend())
            elif word == "service":
                file.services.append(self._service())
            else:
                tokens.fail(f"unexpected label: {word}")
        return file

    def _fault(self, reason: str) -> None:
        """Record an error in the file without raising it.

        Such an error rejects only new schemas, because schemas that are already stored must remain parsable.
        """
        self._file.fault = self._file.fault or self._tokens.error(reason)

    def _import(self) -> None:
        tokens = self._tokens
        if self._file.edition == "2024" and tokens.accept("option"):
            tokens.string()  # such a file provides only custom options, so values do not need it
        else:
            kind = tokens.take() if tokens.peek() in ("public", "weak") else ""
            self._file.imports.append(Import(tokens.string(), kind))
        tokens.expect(";")

    def _syntax(self) -> None:
        tokens = self._tokens
        if tokens.position:
            self._fault("'syntax' must be the first statement of a file")
        tokens.take()
        tokens.expect("=")
        syntax = tokens.string()
        if syntax not in ("proto2", "proto3"):
            tokens.fail(f"unexpected syntax: {syntax}")
        self._file.syntax = syntax
        tokens.expect(";")

    def _edition(self) -> None:
        tokens = self._tokens
        if tokens.position:
            tokens.fail("'edition' must be the first statement of a file")
        tokens.take()
        tokens.expect("=")
        self._file.syntax, self._file.edition = "editions", tokens.string()
        if self._file.edition not in ("2023", "2024"):
            tokens.fail(f"unknown edition: {self._file.edition[:20]}")
        tokens.expect(";")

    def _accept_visibility(self) -> bool:
        """Skip the `export` or `local` of a type, which has no effect on values."""
        return self._file.edition == "2024" and (self._tokens.accept("export") or self._tokens.accept("local"))

    def _message(self) -> Message:
        tokens = self._tokens
        tokens.take()
        message = Message(tokens.name())
        self._depth += 1
        if self._depth > _DEPTH_MAX:
            tokens.fail(f"messages are nested in more than {_DEPTH_MAX} levels")
        tokens.expect("{")
        while not tokens.accept("}"):
            self._member(message)
        self._depth -= 1
        return message

    def _member(self, message: Message) -> None:
        tokens, word = self._tokens, self._tokens.peek()
        if tokens.accept(";") or self._accept_visibility():
            return
        if word == "message":
            message.messages.append(self._message())
        elif word == "enum":
            message.enums.append(self._enum())
        elif word == "extend":
            message.extends.append(self._extend())
        elif word == "option":
            message.options.append(self._option_statement())
        elif tokens.accept("reserved"):
            message.reserved.append(self._reserved())
        elif tokens.accept("extensions"):
            message.extensions.append(self._extensions())
        elif tokens.accept("oneof"):
            message.one_ofs.append(self._one_of())
        else:
            member = self._field()
            if isinstance(member, Group):
                message.groups.append(member)
            else:
                message.fields.append(member)

    def _field(self, *, needs_label: bool = True) -> Field | Group:
        tokens = self._tokens
        label = tokens.take() if tokens.peek() in _LABELS else ""
        if label == "required" and self._file.syntax == "proto3":
            tokens.fail("'required' label forbidden in proto3 field declarations")
        if label and not needs_label:
            self._fault(f"a field of a oneof cannot be {label}")
        if self._file.edition and (label in ("optional", "required") or tokens.peek() == "group"):
            tokens.fail("a file with an edition uses features instead of 'optional', 'required' and 'group'")
        if tokens.peek() == "group":
            return self._group(label)
        kind = tokens.name()
        while tokens.peek().startswith(".") or kind.endswith("."):  # a long name can be split across lines
            kind += tokens.name()
            if len(kind) > NAME_LENGTH_MAX:
                tokens.fail(f"a name can have up to {NAME_LENGTH_MAX} characters")
        if kind == "map" and tokens.accept("<"):
            key = tokens.name()
            tokens.expect(",")
            field = Field("", 0, "map", label, key, tokens.name())
            tokens.expect(">")
            if label:
                self._fault(f"a map cannot be {label}")
        else:
            if needs_label and not label and self._file.syntax in ("", "proto2"):
                tokens.fail(f"unexpected label: {kind}")
            field = Field("", 0, kind, label)
        field.name = tokens.name()
        tokens.expect("=")
        field.number = tokens.number()
        field.options = self._options()
        tokens.expect(";")
        return field

    def _group(self, label: str) -> Group:
        tokens = self._tokens
        tokens.take()
        name = tokens.name()
        tokens.expect("=")
        group = Group(label, name, tokens.number())
        tokens.expect("{")
        while not tokens.accept("}"):
            member = self._field()
            if isinstance(member, Group):
                tokens.fail("a group cannot contain another one")
            group.fields.append(member)
        return group

    def _one_of(self) -> OneOf:
        tokens = self._tokens
        one_of = OneOf(tokens.name())
        tokens.expect("{")
        while not tokens.accept("}"):
            if tokens.accept(";"):
                continue
            if tokens.peek() == "option":
                one_of.options.append(self._option_statement())
                continue
            member = self._field(needs_label=False)
            if isinstance(member, Group):
                one_of.groups.append(member)
            else:
                one_of.fields.append(member)
        return one_of

    def _reserved(self) -> list[Range | str]:
        ranges = self._ranges()
        if self._options():
            self._fault("'reserved' cannot have options")
        self._tokens.expect(";")
        return ranges

    def _extensions(self) -> Extensions:
        items = self._ranges()
        extensions = Extensions([item for item in items if isinstance(item, Range)], self._options())
        if len(extensions.ranges) < len(items):
            self._fault("'extensions' must have numbers")
        if (
            len(extensions.ranges) > _RANGES_MAX and extensions.options
        ):  # normalizing repeats the options for each range
            self._tokens.fail(f"'extensions' with options can have up to {_RANGES_MAX} ranges")
        self._tokens.expect(";")
        return extensions

    def _ranges(self) -> list[Range | str]:
        tokens = self._tokens
        ranges: list[Range | str] = []
        while not ranges or tokens.accept(","):
            if tokens.peek()[:1] in ('"', "'"):
                ranges.append(tokens.string())
                continue
            if self._file.edition and tokens.peek().isidentifier():
                ranges.append(tokens.name())
                continue
            start = tokens.number()
            if tokens.accept("to"):
                ranges.append(Range(start, MAX if tokens.accept("max") else tokens.number()))
            else:
                ranges.append(Range(start, start, is_single=True))
        return ranges

    def _enum(self) -> Enum:
        tokens = self._tokens
        tokens.take()
        enum = Enum(tokens.name())
        tokens.expect("{")
        while not tokens.accept("}"):
            if tokens.accept(";"):
                continue
            if tokens.peek() == "option":
                enum.options.append(self._option_statement())
            elif tokens.accept("reserved"):
                enum.reserved.append(self._reserved())
            else:
                name = tokens.name()
                tokens.expect("=")
                enum.values.append(EnumValue(name, tokens.number(), self._options()))
                tokens.expect(";")
        return enum

    def _extend(self) -> Extend:
        tokens = self._tokens
        tokens.take()
        extend = Extend(tokens.name())
        tokens.expect("{")
        while not tokens.accept("}"):
            if tokens.accept(";"):
                continue
            member = self._field()
            if isinstance(member, Field):
                extend.fields.append(member)
        return extend

    def _service(self) -> Service:
        tokens = self._tokens
        tokens.take()
        service = Service(tokens.name())
        tokens.expect("{")
        while not tokens.accept("}"):
            if tokens.accept(";"):
                continue
            if tokens.peek() == "option":
                service.options.append(self._option_statement())
            else:
                service.methods.append(self._method())
        return service

    def _method(self) -> Method:
        tokens = self._tokens
        tokens.expect("rpc")
        name = tokens.name()
        streams_requests, request = self._method_type()
        tokens.expect("returns")
        streams_responses, response = self._method_type()
        method = Method(name, request, response, streams_requests, streams_responses)
        if tokens.accept("{"):
            while not tokens.accept("}"):
                if not tokens.accept(";"):
                    method.options.append(self._option_statement())
        else:
            tokens.expect(";")
        return method

    def _method_type(self) -> tuple[bool, str]:
        tokens = self._tokens
        tokens.expect("(")
        first = tokens.name()
        is_stream = first == "stream" and tokens.peek() != ")"
        name = tokens.name() if is_stream else first
        tokens.expect(")")
        return is_stream, name

    # --- options

    def _option_statement(self) -> Option:
        self._tokens.expect("option")
        option = self._option()
        self._tokens.expect(";")
        return option

    def _options(self) -> list[Option]:
        """Parse an optional list of options in square brackets."""
        options: list[Option] = []
        if self._tokens.accept("["):
            while not self._tokens.accept("]"):
                options.append(self._option())
                if not self._tokens.accept(",") and self._tokens.peek() != "]":
                    self._fault("expected ',' or ']'")
        return options

    def _option(self) -> Option:
        tokens = self._tokens
        start = tokens.position
        while tokens.peek() != "=":
            tokens.take()
        name = "".join(tokens.since(start))
        if not _OPTION_NAME.fullmatch(name):
            self._fault("expected the name of an option")
        tokens.take()
        if tokens.peek() not in ("{", "["):
            value = self._scalar()
            if not _is_scalar(value):
                self._fault(f"expected a value, found {value!r}")
            return Option(name, value)
        start, depth = tokens.position, 0
        while depth or tokens.position == start:
            token = tokens.take()
            depth += (token in ("{", "[")) - (token in ("}", "]"))
        line = "".join(token if token in (":", ",") else f" {token}" for token in tokens.since(start))[1:]
        end, tokens.position = tokens.position, start
        try:
            return Option(name, self._value(0), line)
        except _OptionError as error:
            self._fault(str(error))
            tokens.position = end
            return Option(name, line, line)

    def _scalar(self) -> str:
        tokens, first = self._tokens, self._tokens.peek()
        if first[:1] in ('"', "'"):
            return f'"{tokens.string()}"'
        return tokens.take() + (tokens.take() if first in ("-", "+") else "")

    def _value(self, depth: int) -> Value:
        tokens = self._tokens
        if depth > _OPTION_DEPTH_MAX:
            raise _OptionError(f"an option is nested in more than {_OPTION_DEPTH_MAX} levels")
        if tokens.accept("{"):
            return self._option_fields(depth + 1)
        if not tokens.accept("["):
            value = self._scalar()
            if not _is_scalar(value):
                raise _OptionError(f"expected a value, found {value!r}")
            return value
        items = []
        while not tokens.accept("]"):
            items.append(self._value(depth + 1))
            if not tokens.accept(",") and tokens.peek() != "]":
                raise _OptionError("expected ',' or ']'")
        return items

    def _option_fields(self, depth: int) -> Value:
        """Parse the fields of a message-valued option. The values of a repeated field name are collected in a list."""
        tokens = self._tokens
        fields: dict[str, Value] = {}
        while not tokens.accept("}"):
            name = tokens.take()
            if name == "[" and tokens.peek() != "]":
                name += tokens.take() + tokens.take()
            if not _FIELD_NAME.fullmatch(name) or not (tokens.accept(":") or tokens.peek() == "{"):
                raise _OptionError("expected a name and ':' in an option")
            value = self._value(depth)
            if name in fields:
                items = fields[name] = as_list(fields[name])
                items += as_list(value)
            else:
                fields[name] = value
            if not tokens.accept(","):
                tokens.accept(";")
        return fields


def _is_scalar(token: str) -> bool:
    return token[-1].isalnum() or token[-1] in '"_.'
