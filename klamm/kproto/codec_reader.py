"""Generates the decoder for a message version.

Adjacent fixed-width fields become one `struct` call, and arrays become loops. Time and memory are O(input size),
because a declared count or length allocates nothing until the bytes are read, and because every element takes at least
one byte. The limits for arrays and tagged fields are the same as in Kafka's reader.
"""

from __future__ import annotations

import codecs
import struct
from collections.abc import Callable, Generator
from typing import Any, Final

from klamm.kproto.codec_source import (
    ELEMENTS_MAX,
    FIXED,
    STEP_ELEMENTS,
    STEP_NUMBERS,
    STRING_LIMIT,
    TAGS_MAX,
    Source,
    bad_length,
    bad_null,
)
from klamm.kproto.errors import ProtocolError
from klamm.kproto.fields import MISSING, Field, RecordBytes, Struct, UnknownTags


def _replace_malformed(error: UnicodeError) -> tuple[str, int]:
    """Replace a malformed UTF-8 sequence with U+FFFD.

    As in Java, an encoded surrogate is replaced with one U+FFFD, where Python would use three.
    """
    assert isinstance(error, UnicodeDecodeError)
    data, start = error.object, error.start
    if data[start] != 0xED or not 0xA0 <= int.from_bytes(data[start + 1 : start + 2]) <= 0xBF:
        return "\ufffd", error.end
    return "\ufffd", start + (3 if 0x80 <= int.from_bytes(data[start + 2 : start + 3]) <= 0xBF else 2)


codecs.register_error("kafka", _replace_malformed)


def _raw_uvarint(data: RecordBytes, position: int) -> tuple[int, int]:
    value = shift = 0
    while True:
        byte = data[position]
        position += 1
        value |= (byte & 0x7F) << shift
        if byte < 128:
            return value & 0xFFFFFFFF, position
        shift += 7
        if shift > 28:
            raise ProtocolError("varint is longer than five bytes")


def read_uvarint(data: RecordBytes, position: int) -> tuple[int, int]:
    """Read an unsigned varint of at most five bytes. As in Kafka's reader, it wraps to a signed 32-bit number."""
    value, position = _raw_uvarint(data, position)
    return (value - (1 << 32) if value >> 31 else value), position


def _read_length(data: RecordBytes, position: int) -> tuple[int, int]:
    """Read a compact length as it is stored, which is the real length plus one. A result below 1 means null."""
    value = data[position]
    if value > 127 and (byte := data[position + 1]) < 128:  # fast path for two bytes, the most common case
        return value + (byte << 7) - 128, position + 2
    value, position = _raw_uvarint(data, position)
    # 2^31 is not null: subtracting one from the smallest int32 gives the largest.
    return (value - (1 << 32) if value > 1 << 31 else value), position


def _read_slice(data: RecordBytes, position: int, name: str, is_nullable: bool) -> tuple[RecordBytes | None, int]:
    """Read a compact length and that many bytes. Return the bytes, or None for null, and the next position."""
    length, position = _read_length(data, position)
    if length < 1:
        if is_nullable:
            return None, position
        raise bad_null(name)
    end = position + length - 1
    return data[position:end], end


def _read_bytes(data: RecordBytes, position: int, name: str, is_nullable: bool) -> tuple[bytes | None, int]:
    value, position = _read_slice(data, position, name, is_nullable)
    return None if value is None else bytes(value), position


def _read_string(data: RecordBytes, position: int, name: str, is_nullable: bool) -> tuple[str | None, int]:
    length_plus_one, _ = _read_length(data, position)
    length = length_plus_one - 1
    if length > STRING_LIMIT:
        raise bad_length(name, length)
    value, position = _read_slice(data, position, name, is_nullable)
    return None if value is None else str(value, "utf-8", "kafka"), position


def _elements(count: int, left_bytes: int, name: str, is_nullable: bool) -> range | None:
    """Validate an array's element count and return it as a range, or None for a null array."""
    if count < 0:
        if is_nullable:
            return None
        raise bad_null(name)
    if count > left_bytes or count > ELEMENTS_MAX:
        raise bad_length(name, count)
    return range(count)


def _read_elements(data: RecordBytes, position: int, name: str, is_nullable: bool) -> tuple[range | None, int]:
    """Read the compact length of an array."""
    length, position = _read_length(data, position)
    return _elements(length - 1, len(data) - position, name, is_nullable), position


def _read_uuids(data: RecordBytes, position: int, count: int) -> list[bytes]:
    end = position + 16 * count
    if end > len(data):
        raise _short()
    return [bytes(data[at : at + 16]) for at in range(position, end, 16)]


def read_tag_count(data: RecordBytes, position: int) -> tuple[int, int]:
    """Read the number of tagged fields in a section."""
    count, position = read_uvarint(data, position)
    if not 0 <= count <= TAGS_MAX:
        raise ProtocolError(f"invalid number of tagged fields, {count}")
    return count, position


def _read_unknown_tag(data: RecordBytes, position: int, tag: int, size: int, tags: UnknownTags | None) -> UnknownTags:
    if size < 0 or position + size > len(data):
        raise _short()
    tags = [] if tags is None else tags
    tags.append((tag, bytes(data[position : position + size])))
    return tags


def _read_tags(struct_: Struct, data: RecordBytes, position: int) -> int:
    """Read the tag section of a struct that declares no tagged fields, and return the position after the section."""
    work = _read_tags_in_steps(struct_, data, position)
    try:
        while True:
            next(work)
    except StopIteration as done:
        return done.value  # type: ignore[no-any-return]


def _read_tags_in_steps(struct_: Struct, data: RecordBytes, position: int) -> Generator[None, None, int]:
    """Read a tag section in steps, because a request can have thousands of sections with thousands of tags each."""
    count, position = read_tag_count(data, position)
    tags: UnknownTags | None = None
    for index in range(count):
        tag, position = read_uvarint(data, position)
        size, position = read_uvarint(data, position)
        tags = _read_unknown_tag(data, position, tag, size, tags)
        position += size
        if not index & STEP_ELEMENTS - 1:
            yield
    struct_.unknown_tagged_fields = tags  # type: ignore[misc]
    return position


def _short() -> ProtocolError:
    return ProtocolError("the message ends within a field")


_SCOPE: dict[str, Any] = {
    # Lookup tables indexed by the first byte of a compact length. SIZES has the value's size including that byte, and
    # RANGES has the array's index range. For null and multi-byte lengths, they have 0 and None.
    "SIZES": (*range(128), *[0] * 128),
    "RANGES": (None, *map(range, range(127)), *[None] * 128),
    "uvarint": read_uvarint,
    "tag_count": read_tag_count,
    "text": codecs.utf_8_decode,
    "read_string": _read_string,
    "read_bytes": _read_bytes,
    "read_slice": _read_slice,
    "read_elements": _read_elements,
    "elements": _elements,
    "uuids": _read_uuids,
    "unknown_tag": _read_unknown_tag,
    "read_tags": _read_tags,
    "read_tags_in_steps": _read_tags_in_steps,
    "short": _short,
    "new": object.__new__,
}
_BLOBS: Final = {
    "string": ("text(b[{}], 'kafka', True)[0]", "read_string(b"),
    "bytes": ("b'' + b[{}]", "read_bytes(b"),  # several times as fast as bytes()
    "RecordBytes": ("m[{}]", "read_slice(m"),
}
"""Code templates for reading strings, bytes and records, by field type.

Each entry has the expression that converts a slice of the data, and the start of the call that reads a value with a
compact length on the slow path.
"""


class Decoder(Source):
    """Generates the function `decode(b, p) -> (message, position)`, or a generator function with the same result.

    The generated code does not check the bounds of slices, because a slice that overruns the data makes the next read
    or the final check fail.
    """

    method = "unpack_from"

    def __init__(self, cls: type[Struct], version: int, in_steps: bool = False) -> None:
        super().__init__(cls, version, _SCOPE, in_steps)

    def compile(self) -> Callable[..., Any]:
        self.struct_body(self.cls, "o")
        self.flush()
        self.line("if p > len(b): raise short()")
        self.line("return o, p")
        return self._function("def decode(b, p):")

    def _compile_tags(self, cls: type[Struct]) -> Callable[..., Any]:
        """Compile the function that decodes a struct's tag section and returns the new position."""
        self.known_tags(cls, "o")
        self.line("return p")
        return self._function("def decode_tags(o, b, p):", cls)

    def _function(self, header: str, part: type[Struct] | None = None) -> Callable[..., Any]:
        if any("= m[" in line for line in self.lines):
            self.lines.insert(0, "        m = memoryview(b)")
        return self.finish(header, "except (struct_error, IndexError): raise short() from None", part)

    def flush(self) -> None:
        if self.pending:
            name, size = self.layout([f for f, _ in self.pending])
            targets = ", ".join(t for _, t in self.pending) + ("," if len(self.pending) == 1 else "")
            self.line(f"{targets} = {name}(b, p)")
            self.line(f"p += {size}")
            self.pending = []

    def struct_body(self, cls: type[Struct], obj: str) -> None:
        self.line(f"{obj} = new({self.constant('C', cls)})")
        self.line(f"{obj}.unknown_tagged_fields = None")
        for field in cls.__schema__.fields:
            if field.exists_in(self.version) and not (self.flexible and field.tagged_in(self.version)):
                self.field(field, f"{obj}.{field.name}")
            else:
                self.default(field, f"{obj}.{field.name}")
        if self.flexible:
            self.tag_section(cls, obj)

    def default(self, field: Field, target: str) -> None:
        if type(field.default) is list:
            self.line(f"{target} = []")
        elif field.default is MISSING and field.tag >= 0:
            self.line(f"{target} = {self.constant('D', field.shared_default)}")
        elif field.default is MISSING:
            self.line(f"{target} = {self.constant('C', field.struct)}()")
        else:
            self.line(f"{target} = {self.constant('D', field.default)}")

    def tag_section(self, cls: type[Struct], obj: str) -> None:
        self.flush()
        self.line("if b[p]:")
        self.depth += 1
        if all(field.tag < 0 for field in cls.__schema__.fields):
            self.line(f"p = {'yield from read_tags_in_steps' if self.in_steps else 'read_tags'}({obj}, b, p)")
        elif self.in_steps:
            self.known_tags(cls, obj)
        else:
            message, version = self.cls, self.version
            self.line(f"p = {self.later(lambda: Decoder(message, version)._compile_tags(cls))}({obj}, b, p)")
        self.depth -= 1
        self.line("else: p += 1")

    def known_tags(self, cls: type[Struct], obj: str) -> None:
        unknown = f"{obj}.unknown_tagged_fields"
        self.line("k, p = tag_count(b, p)")
        self.line("for _ in range(k):")
        self.depth += 1
        self.count_element()
        self.line("t, p = uvarint(b, p)")
        self.line("z, p = uvarint(b, p)")
        word = "if"
        # Two fields can have the same tag in different versions.
        for field in sorted(cls.__schema__.fields, key=lambda field: not field.tagged_in(self.version)):
            if field.tag < 0:
                continue
            self.line(f"{word} t == {field.tag}:")
            self.depth += 1
            if field.tagged_in(self.version):
                self.field(field, f"{obj}.{field.name}", tagged=True)
                self.flush()
            else:
                self.line(f"raise ProtocolError('tag {field.tag} is not valid for version {self.version}')")
            self.depth -= 1
            word = "elif"
        self.line("else:")
        self.line(f"    {unknown} = unknown_tag(b, p, t, z, {unknown})")
        self.line("    p += z")
        self.depth -= 1

    def field(self, field: Field, target: str, tagged: bool = False) -> None:
        if field.array:
            self.array(field, target)
        elif field.type == "struct":
            self.inline_struct(field, target, tagged)
        elif field.type in FIXED:
            self.pending.append((FIXED[field.type], target))
        else:
            self.blob(field, target)

    def open_null_case(self, field: Field, target: str, test: str) -> int:
        """Emit the null check and open the non-null branch. Return how many indentation levels this added."""
        if not field.nullable_in(self.version):
            self.line(f"if {test}: raise bad_null({field.name!r})")
            return 0
        self.line(f"if {test}: {target} = None")
        self.line("else:")
        self.depth += 1
        return 1

    def blob(self, field: Field, target: str) -> None:
        value, read = _BLOBS[field.type]
        if self.flexible and field.flexible:
            is_nullable = field.nullable_in(self.version)
            self.flush()
            self.line(f"if n := SIZES[b[p]]: {target} = {value.format('p + 1:(p := p + n)')}")
            if is_nullable:
                self.line(f"elif not b[p]: {target} = None; p += 1")
            self.line(f"else: {target}, p = {read}, p, {field.name!r}, {is_nullable})")
            return
        self.pending.append(("h" if field.type == "string" else "i", "n"))  # an int16 cannot exceed a string's limit
        self.flush()
        opened = self.open_null_case(field, target, "n < 0")
        self.line(f"{target} = {value.format('p:(p := p + n)')}")
        self.depth -= opened

    def array_range(self, field: Field) -> None:
        """Emit code that reads an array's length into the range `r`, which is None for a null array."""
        is_nullable = field.nullable_in(self.version)
        if self.flexible:
            self.flush()
            self.line("r = RANGES[b[p]]; p += 1")
            is_long = "r is None and b[p - 1]" if is_nullable else "r is None"
            self.line(f"if {is_long}: r, p = read_elements(b, p - 1, {field.name!r}, {is_nullable})")
        else:
            self.pending.append(("i", "n"))
            self.flush()
            self.line(f"r = RANGES[n + 1] if 0 <= n < 127 else elements(n, len(b) - p, {field.name!r}, {is_nullable})")

    def array(self, field: Field, target: str) -> None:
        self.array_range(field)
        opened = self.open_null_case(field, target, "r is None") if field.nullable_in(self.version) else 0
        if field.type in FIXED:
            self.line("n = len(r)")
        if field.type in FIXED and self.in_steps:
            self.numbers_in_steps(FIXED[field.type], target)
        elif field.type == "uuid":
            self.line(f"{target} = uuids(b, p, n)")
            self.line("p += n * 16")
        elif field.type in FIXED:
            code = FIXED[field.type]
            self.line(f"{target} = [*{self.array_layouts(code)}[n](b, p)]")
            self.line(f"p += n * {struct.calcsize('>' + code)}")
        else:
            out, item = self.fresh("a"), self.fresh("o")
            self.line(f"{target} = {out} = []")
            self.line("for _ in r:")
            self.depth += 1
            self.count_element()
            if field.struct is not None:
                self.struct_body(field.struct, item)
                self.flush()
            else:
                self.blob(field.element(), item)
            self.line(f"{out}.append({item})")
            self.depth -= 1
        self.depth -= opened

    def numbers_in_steps(self, code: str, target: str) -> None:
        """Emit code that reads an array of fixed-width elements, many elements at a time."""
        out, width = self.fresh("a"), struct.calcsize(">" + code)
        self.line(f"{target} = {out} = []")
        self.line("while n:")
        self.line(f"    s = min(n, {STEP_NUMBERS})")
        if code == FIXED["uuid"]:
            self.line(f"    {out} += uuids(b, p, s)")
        else:
            self.line(f"    {out} += {self.array_layouts(code)}[s](b, p)")
        self.line(f"    p += s * {width}")
        self.line("    n -= s")
        self.line("    if n: yield")

    def inline_struct(self, field: Field, target: str, tagged: bool) -> None:
        assert field.struct is not None
        opened = 0
        if field.nullable_in(self.version):
            if tagged:
                self.line("n, p = uvarint(b, p)")
                opened = self.open_null_case(field, target, "n == 0")
            else:
                self.pending.append(("b", "n"))
                self.flush()
                opened = self.open_null_case(field, target, "n < 0")
        item = self.fresh("o")
        self.struct_body(field.struct, item)
        self.line(f"{target} = {item}")
        if opened:
            self.flush()
            self.depth -= opened
