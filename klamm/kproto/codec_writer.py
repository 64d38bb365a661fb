"""Generates the encoder for a message version.

Adjacent fixed-width fields become one `struct` call, arrays become loops, and all chunks between two loops are appended
as one tuple.

As in Kafka, the encoder rejects a non-default value for a field that the version lacks, unless the field is ignorable.
It also rejects values of the wrong type.
"""

from __future__ import annotations

from collections.abc import Callable
from struct import error as struct_error
from typing import Any

from klamm.kproto.codec_reader import read_uvarint
from klamm.kproto.codec_source import FIXED, STEP_NUMBERS, STRING_LIMIT, Source, bad_length, bad_null
from klamm.kproto.errors import ProtocolError
from klamm.kproto.fields import MISSING, Field, Struct, UnknownTags

_BYTES = [bytes((i,)) for i in range(256)]


class UnsupportedField(ProtocolError):
    """Raised when a field has a non-default value but does not exist in the version being encoded."""


def write_uvarint(value: int) -> bytes:
    """Encode `value`, which is not negative, as an unsigned varint."""
    if value < 128:
        return _BYTES[value]
    if value < 16384:
        return _BYTES[value & 0x7F | 0x80] + _BYTES[value >> 7]
    out = bytearray()
    while value > 127:
        out.append(value & 0x7F | 0x80)
        value >>= 7
    out.append(value)
    return bytes(out)


class _Lengths(dict[int, bytes]):
    """Maps a length to its compact encoding. Raises OverflowError above `limit`."""

    __slots__ = ("_limit",)

    def __init__(self, limit: int) -> None:
        super().__init__(enumerate(_BYTES[1:128]))
        self._limit = limit

    def __missing__(self, length: int) -> bytes:
        if length > self._limit:
            raise OverflowError(f"a length of {length}")
        return write_uvarint(length + 1)


def _cut_message(text: str) -> bytes:
    """Encode an error message, and truncate it to the maximum string length, because it may quote long input."""
    data = text.encode()
    return data if len(data) <= STRING_LIMIT else data[: STRING_LIMIT - 3].decode("utf-8", "ignore").encode() + b"..."


def _write_tags(known: list[bytes], unknown: UnknownTags) -> bytes:
    """Encode a tag section in ascending tag order. `known` holds encoded fields, each with its tag and size."""
    parts = [write_uvarint(len(known) + len(unknown)), *known]
    last = -1
    if known:
        last, _ = read_uvarint(known[-1], 0)
    for tag, data in unknown:
        if tag <= last or tag >= 0x7FFFFFFF:
            raise ProtocolError(f"invalid tag {tag} after tag {last}: tags must be ascending and below 2147483647")
        last = tag
        parts += write_uvarint(tag), write_uvarint(len(data)), data
    return b"".join(parts)


def _write_uuids(name: str, uuids: list[bytes]) -> bytes:
    data = b"".join(uuids)
    if len(data) != 16 * len(uuids):
        raise ProtocolError(f"{name}: a UUID must have 16 bytes")
    return data


def _missing_field(name: str, version: int) -> UnsupportedField:
    return UnsupportedField(f"{name} does not exist in version {version}: leave it at its default")


def _unwritable(variables: dict[str, Any], version: int, cause: Exception) -> ProtocolError:
    """Work out why an encoder failed, and return the error to raise.

    Encoders skip null and length checks for speed, so this inspects the structs in the encoder's local `variables`.
    """
    for struct in reversed([each for each in variables.values() if isinstance(each, Struct)]):
        for field in struct.__schema__.fields:
            if field.exists_in(version) and (error := _invalid(field, getattr(struct, field.name, ""), version)):
                return error
    return ProtocolError(f"cannot encode {type(variables['o']).__name__}: {cause}")


def _invalid(field: Field, value: Any, version: int) -> ProtocolError | None:
    if value is None:
        return None if field.nullable_in(version) else bad_null(field.name)
    if field.type != "string" or field.name.endswith("error_message"):
        return None
    for text in value if type(value) is list else (value,):
        if text is None:
            return bad_null(field.name)
        if isinstance(text, str) and (length := len(text.encode(errors="replace"))) > STRING_LIMIT:
            return bad_length(field.name, length)
    return None


_SCOPE: dict[str, Any] = {
    "LENGTH": _Lengths(0xFFFFFFFE),
    "STRING": _Lengths(STRING_LIMIT),
    "REFUSED": (struct_error, UnicodeEncodeError, TypeError, AttributeError, OverflowError),
    "cut_message": _cut_message,
    "uvarint": write_uvarint,
    "write_tags": _write_tags,
    "write_uuids": _write_uuids,
    "missing_field": _missing_field,
    "unwritable": _unwritable,
}
_ZERO = r"b'\0'"


class Encoder(Source):
    """Generates the function `encode(o, parts)` for a message version.

    `chunks` holds the expressions that have not been emitted yet. In the output, they come before the `pending` fields.
    """

    method = "pack"

    def __init__(self, cls: type[Struct], version: int, in_steps: bool = False) -> None:
        super().__init__(cls, version, _SCOPE, in_steps)
        self.chunks: list[str] = []

    def compile(self, struct_: type[Struct]) -> Callable[..., Any]:
        """Compile the encoder of the message, or of one of its structs."""
        self.struct_body(struct_, "o")
        self.flush()
        return self._function("def encode(o, parts):", struct_)

    def _compile_tags(self, cls: type[Struct], tagged: list[Field]) -> Callable[..., Any]:
        """Compile the function that returns a struct's encoded tag section."""
        self.line("t = []")
        for field in sorted(tagged, key=lambda f: f.tag):
            source, tag = f"o.{field.name}", write_uvarint(field.tag)
            self.line(f"if not ({self.is_default(field, source)}):")
            self.depth += 1
            if field.type in FIXED and not field.array:
                pack, size = self.layout([FIXED[field.type]])
                self.line(f"t.append({tag + write_uvarint(size)!r} + {pack}({source}))")
            else:
                self.line("parts = []")
                self.field(field, source, tagged=True)
                self.flush()
                self.line(f"t.append({tag!r} + uvarint(len(s := b''.join(parts))) + s)")
            self.depth -= 1
        self.line("if o.unknown_tagged_fields: return write_tags(t, o.unknown_tagged_fields)")
        self.line("return uvarint(len(t)) + b''.join(t)")
        return self._function("def encode_tags(o):", cls)

    def _function(self, header: str, part: type[Struct]) -> Callable[..., Any]:
        return self.finish(header, f"except REFUSED as x: raise unwritable(locals(), {self.version}, x) from x", part)

    def chunk(self, *expressions: str) -> None:
        """Pack the pending fixed-width fields into one chunk, and then append `expressions` to `chunks`."""
        if self.pending:
            name, _ = self.layout([f for f, _ in self.pending])
            self.chunks.append(f"{name}({', '.join(x for _, x in self.pending)})")
            self.pending = []
        self.chunks += expressions

    def flush(self) -> None:
        """Emit the statement that appends the collected chunks and the pending fields to the output list `parts`."""
        self.chunk()
        if len(self.chunks) == 1:
            self.line(f"parts.append({self.chunks[0]})")
        elif self.chunks:
            self.line(f"parts += {', '.join(self.chunks)}")
        self.chunks = []

    def length(self, field: Field, source: str, name: str) -> str:
        """Emit the length prefix of a byte string or array, and assign the value to the variable `name`.

        Return an expression for the value's content.
        """
        if not field.nullable_in(self.version):
            null, length = "", f"len({name} := {source})"
        else:
            null, length = f" if ({name} := {source}) is None else ", f"len({name})"
        if self.flexible and (field.flexible or field.array):
            self.chunk(f"{null and _ZERO}{null}LENGTH[{length}]")
        else:
            self.pending.append(("i", f"{null and '-1'}{null}{length}"))
        return f"({name} or b'')" if null else name

    def struct_body(self, cls: type[Struct], obj: str) -> None:
        tagged = []
        for field in cls.__schema__.fields:
            source = f"{obj}.{field.name}"
            if field.tagged_in(self.version) and self.flexible:
                tagged.append(field)
            elif field.exists_in(self.version):
                self.field(field, source)
            elif not field.ignorable:
                test = self.is_default(field, source)
                self.line(f"if not ({test}): raise missing_field({field.name!r}, {self.version})")
        if not self.flexible:
            self.line(f"if {obj}.unknown_tagged_fields: raise missing_field('a tagged field', {self.version})")
        else:
            self.tag_section(cls, tagged, obj)

    def is_default(self, field: Field, source: str) -> str:
        if type(field.default) is list:
            return f"{source} == []"
        if field.default is None:
            return f"{source} is None"
        if field.type == "struct" and not field.array:
            assert field.struct is not None
            parts = [self.is_default(f, f"{source}.{f.name}") for f in field.struct.__schema__.fields]
            equal = " and ".join([f"{source} is not None", *parts, f"not {source}.unknown_tagged_fields"])
            return f"{source} is {self.constant('D', field.shared_default)} or {equal}" if field.tag >= 0 else equal
        return f"{source} == {self.constant('D', field.default)}"

    def tag_section(self, cls: type[Struct], tagged: list[Field], obj: str) -> None:
        unknown = f"{obj}.unknown_tagged_fields"
        if not tagged:
            self.chunk(f"write_tags([], {unknown}) if {unknown} else {_ZERO}")
            return
        defaults = [
            # The tag function handles equal but distinct structs.
            f"{obj}.{field.name} is {self.constant('D', field.shared_default)}"
            if field.default is MISSING
            else self.is_default(field, f"{obj}.{field.name}")
            for field in tagged
        ]
        message, version = self.cls, self.version
        function = self.later(lambda: Encoder(message, version)._compile_tags(cls, tagged))
        self.chunk(f"{_ZERO} if {' and '.join(defaults)} and not {unknown} else {function}({obj})")

    def field(self, field: Field, source: str, tagged: bool = False) -> None:
        if field.array:
            self.array(field, source)
        elif field.type == "struct":
            self.inline_struct(field, source, tagged)
        elif field.type in FIXED:
            self.pending.append((FIXED[field.type], source))
        elif field.type == "string":
            self.string(field, source)
        else:
            self.chunk(self.length(field, source, "s"))

    def string(self, field: Field, source: str) -> None:
        is_compact, is_nullable = self.flexible and field.flexible, field.nullable_in(self.version)
        text = "s" if is_nullable else source
        length = (
            f"len(s := cut_message({text}))" if field.name.endswith("error_message") else f"len(s := {text}.encode())"
        )
        if is_nullable and is_compact:
            self.chunk(f"{_ZERO} if (s := {source}) is None else STRING[{length}] + s")
        elif is_nullable:
            self.chunk(rf"b'\xff\xff' if (s := {source}) is None else {self.layout(['h'])[0]}({length}) + s")
        elif is_compact:
            self.chunk(f"STRING[{length}]", "s")
        else:
            self.pending.append(("h", length))  # fails for a string that is too long
            self.chunk("s")

    def array(self, field: Field, source: str) -> None:
        items = self.length(field, source, self.fresh("a"))
        if field.type == "uuid":
            self.chunk(f"write_uuids({field.name!r}, {items})")
        elif field.type in FIXED and self.in_steps:
            self.flush()
            self.line(f"for i in range(0, len({items}), {STEP_NUMBERS}):")
            self.line("    if i: yield")
            self.line(f"    s = {items}[i:i + {STEP_NUMBERS}]")
            self.line(f"    parts.append({self.array_layouts(FIXED[field.type])}[len(s)](*s))")
        elif field.type in FIXED:
            self.chunk(f"{self.array_layouts(FIXED[field.type])}[len({items})](*{items})")
        else:
            self.loop(field, items)

    def loop(self, field: Field, items: str) -> None:
        item = self.fresh("o")
        self.flush()
        self.line(f"for {item} in {items}:")
        self.depth += 1
        self.count_element()
        if field.encoded or (self.in_steps and field.struct is not None):
            self.line(f"if type({item}) is bytes: parts.append({item}); continue")
        if field.struct is not None:
            self.struct_body(field.struct, item)
        else:
            self.field(field.element(), item)
        self.flush()
        self.depth -= 1

    def inline_struct(self, field: Field, source: str, tagged: bool) -> None:
        assert field.struct is not None
        item = self.fresh("o")
        self.line(f"{item} = {source}")
        if not field.nullable_in(self.version):
            self.line(f"if {item} is None: raise bad_null({field.name!r})")
            self.struct_body(field.struct, item)
            return
        self.pending.append(("b", f"{0 if tagged else -1} if {item} is None else 1"))
        self.flush()
        self.line(f"if {item} is not None:")
        self.depth += 1
        self.struct_body(field.struct, item)
        self.flush()
        self.depth -= 1
