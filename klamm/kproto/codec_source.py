"""Code shared by the decoder and encoder generators: formats, errors, and the `Source` builder.

Generated code uses short names: `b` is the data, `p` the position, `o` the message, `n` a length, `r` an array's range,
and `c` the element count. The generated source is added to `linecache`, so that tracebacks and debuggers show it.

Only common cases are inlined, because compile time adds to startup and grows with the size of the code. Long values are
handled by a helper function, and the code for tagged fields is compiled when a message first has such a field.
"""

from __future__ import annotations

import linecache
import struct
from collections.abc import Callable
from typing import Any, Literal

from klamm.kproto.errors import ProtocolError
from klamm.kproto.fields import Struct

FIXED = {
    "bool": "?",
    "int8": "b",
    "int16": "h",
    "int32": "i",
    "int64": "q",
    "uint16": "H",
    "uint32": "I",
    "float64": "d",
    "uuid": "16s",
}
STRING_LIMIT = 32767
ELEMENTS_MAX = 1_000_000
"""The maximum number of elements in a decoded array."""
TAGS_MAX = 10_000
"""The maximum number of tagged fields in a decoded struct."""
STEP_ELEMENTS = 128
"""The number of array elements that an incremental codec processes between two yields. It must be a power of 2."""
STEP_NUMBERS = 16384
"""The number of elements of a numeric array that an incremental codec packs or unpacks between two yields."""


def bad_null(name: str) -> ProtocolError:
    return ProtocolError(f"{name} must not be null")


def bad_length(name: str, length: int) -> ProtocolError:
    return ProtocolError(f"{name} has an invalid length, {length}")


class ArrayLayouts(dict[int, Callable[..., Any]]):
    """Maps an element count to the function that packs or unpacks an array of that length.

    Only the functions for small counts are cached.
    """

    __slots__ = ("_code", "_method")

    def __init__(self, method: Literal["pack", "unpack_from"], code: str) -> None:
        super().__init__()
        self._code, self._method = code, method

    def __missing__(self, count: int) -> Callable[..., Any]:
        layout: Callable[..., Any] = getattr(struct.Struct(f">{count}{self._code}"), self._method)
        if count < 64:
            self[count] = layout
        return layout


class Source:
    """Collects the source lines of a generated function, and the constants that it uses.

    Adjacent fixed-width fields are collected in `pending`, as pairs of a struct format and a target or expression. They
    are emitted as one `struct` call before the next field of variable width.
    """

    method: Literal["pack", "unpack_from"]
    _arrays: dict[tuple[str, str], ArrayLayouts] = {}

    def __init__(self, cls: type[Struct], version: int, scope: dict[str, Any], in_steps: bool) -> None:
        """Start an empty function for `cls` in `version`.

        If `in_steps` is true, the function is a generator that yields every `STEP_ELEMENTS` array elements.
        """
        self.cls, self.version, self.in_steps = cls, version, in_steps
        self.flexible = cls.__schema__.is_flexible(version)
        self.lines: list[str] = []
        self.scope: dict[str, Any] = {
            "ProtocolError": ProtocolError,
            "bad_null": bad_null,
            "bad_length": bad_length,
            "struct_error": struct.error,
            **scope,
        }
        self.depth = 2
        self.pending: list[tuple[str, str]] = []
        self.names = 0

    def line(self, text: str) -> None:
        self.lines.append("    " * self.depth + text)

    def count_element(self) -> None:
        """Emit the code that counts an array element and yields."""
        if self.in_steps:
            self.line("c += 1")
            self.line(f"if not c & {STEP_ELEMENTS - 1}: yield")

    def fresh(self, prefix: str) -> str:
        self.names += 1
        return f"{prefix}{self.names}"

    def constant(self, prefix: str, value: Any) -> str:
        for name, known in self.scope.items():
            if known is value and name.startswith(prefix):
                return name
        name = self.fresh(prefix)
        self.scope[name] = value
        return name

    def layout(self, formats: list[str]) -> tuple[str, int]:
        """Add a function to the generated code's scope that packs or unpacks the fields in `formats` in one call.

        Return the function's name and the fields' total size.
        """
        layout = struct.Struct(">" + "".join(formats))
        name = f"{self.method}_{''.join(formats)}".replace("?", "B_")
        self.scope[name] = getattr(layout, self.method)
        return name, layout.size

    def array_layouts(self, code: str) -> str:
        known = self._arrays.setdefault((self.method, code), ArrayLayouts(self.method, code))
        return self.constant("L", known)

    def later(self, compile_: Callable[[], Callable[..., Any]]) -> str:
        """Add a function to the generated code's scope that is compiled on its first call.

        Return the function's name.
        """
        name, scope = self.fresh("T"), self.scope

        def first_call(*arguments: Any) -> Any:
            scope[name] = compile_()
            return scope[name](*arguments)

        scope[name] = first_call
        return name

    def finish(self, header: str, last: str, part: type[Struct] | None = None) -> Callable[..., Any]:
        """Compile the collected lines into a function with the signature `header` and the `except` clause `last`.

        `part` is the struct that the function handles, if that is not the message itself.
        """
        name = header[4 : header.index("(")]
        begin = ["    c = 0", "    if c: yield"] if self.in_steps else []
        source = "\n".join([header, *begin, "    try:", *self.lines, f"    {last}", ""])
        how = " in steps" if self.in_steps else ""
        of = "" if part is None or part is self.cls else f" {part.__name__}"
        file = f"<klamm {name}{how} {self.cls.__module__}.{self.cls.__name__}{of} v{self.version}>"
        linecache.cache[file] = (len(source), None, source.splitlines(True), file)
        exec(compile(source, file, "exec"), self.scope)
        return self.scope[name]  # type: ignore[no-any-return]
