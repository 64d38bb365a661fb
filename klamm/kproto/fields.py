"""The `Field`, `Struct` and `Schema` classes that implement the schema language of `schema.py`.

A metaclass turns a class's annotations, which are never evaluated, into slots and a `Schema`. This takes only
microseconds per message.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from functools import cache
from typing import Any, ClassVar, TypeAlias, dataclass_transform

from klamm.tuples import NamedTuple

int8: TypeAlias = int
int16: TypeAlias = int
int32: TypeAlias = int
int64: TypeAlias = int
uint16: TypeAlias = int
uint32: TypeAlias = int
float64: TypeAlias = float
string: TypeAlias = str
uuid: TypeAlias = bytes
"""A UUID as 16 raw bytes. `uuids.py` converts it to and from a string."""
RecordBytes: TypeAlias = bytes | bytearray | memoryview
"""Raw record batches. Decoders return a view of the frame, never a copy."""

ZERO_UUID = bytes(16)
MISSING: Any = type("MISSING", (), {"__repr__": lambda self: "MISSING"})()
MAX_VERSION = 32767
Range: TypeAlias = tuple[int, int]
UnknownTags: TypeAlias = list[tuple[int, bytes]]

PRIMITIVES = {
    "bool": False,
    "int8": 0,
    "int16": 0,
    "int32": 0,
    "int64": 0,
    "uint16": 0,
    "uint32": 0,
    "float64": 0.0,
    "string": "",
    "bytes": b"",
    "RecordBytes": b"",
    "uuid": ZERO_UUID,
}


@cache
def parse_range(text: str) -> Range:
    """Parse a version range: '3+' -> (3, 32767), '3-5' -> (3, 5), '4' -> (4, 4), 'none' -> the empty (1, 0)."""
    if text == "none":
        return 1, 0
    if text.endswith("+"):
        return int(text[:-1]), MAX_VERSION
    low, _, high = text.partition("-")
    return int(low), int(high or low)


class FieldSpec(NamedTuple):
    """The declared properties of a field: the arguments that were passed to the function `v`."""

    versions: str
    default: Any
    nullable: str
    tag: int
    tagged: str
    ignorable: bool
    flexible: bool
    encoded: bool
    formerly: dict[str, str] | None


def v(
    versions: str = "0+",
    *,
    default: Any = MISSING,
    nullable: str = "",
    tag: int = -1,
    tagged: str = "",
    ignorable: bool = False,
    flexible: bool = True,
    encoded: bool = False,
    formerly: dict[str, str] | None = None,
) -> Any:
    """Declare the properties of a field.

    - `versions` are the versions that have the field.
    - `nullable` are the versions in which the field can be null. It is only needed if that is not all versions.
    - `tag` is the field's tag number, and `tagged` the versions in which it is tagged (by default `versions`).
    - If `ignorable` is true, versions without the field drop it silently. Otherwise they reject a non-default value.
    - `flexible=False` disables the compact encoding. The client id in the request header needs this.
    - `encoded=True` lets an array of structs also hold bytes from `encode_struct` for the same version, so that parts
      shared by many responses can be cached.
    - `formerly` maps the field's names in earlier Kafka releases to the versions that had them. `from_json` reads
      these names too, because saved JSON can have them.
    """
    return FieldSpec(versions, default, nullable, tag, tagged, ignorable, flexible, encoded, formerly)


_PLAIN = FieldSpec("0+", MISSING, "", -1, "", False, True, False, None)
_NO_VERSIONS = (1, 0)
_NO_NAMES: dict[str, str] = {}


def _no_struct(name: str) -> type[Struct]:
    raise TypeError(name)


class Field:
    """One field of a struct, for all versions."""

    __slots__ = (
        "_shared",
        "array",
        "default",
        "encoded",
        "flexible",
        "formerly",
        "ignorable",
        "name",
        "nullable",
        "struct",
        "tag",
        "tagged",
        "type",
        "versions",
    )

    def __init__(self, name: str, annotation: str, spec: FieldSpec, scope: Callable[[str], type[Struct]]) -> None:
        self.name = name
        self.versions = parse_range(spec.versions)
        kind = annotation.strip()
        optional = kind.endswith("| None")
        if optional:
            kind = kind[:-6].rstrip()
        self._shared: Struct | None = None
        self.array = kind.startswith("list[")
        if self.array:
            kind = kind[5:-1]
        self.struct: type[Struct] | None = None if kind in PRIMITIVES else scope(kind)
        self.type: str = "struct" if self.struct is not None else kind
        self.nullable: Range = (0, MAX_VERSION) if optional else _NO_VERSIONS
        if spec.nullable:
            self.nullable = parse_range(spec.nullable)
        self.tag = spec.tag
        self.tagged: Range = _NO_VERSIONS
        if spec.tag >= 0:
            self.tagged = parse_range(spec.tagged) if spec.tagged else self.versions
        self.ignorable = spec.ignorable
        self.flexible = spec.flexible
        self.encoded = spec.encoded
        self.formerly = spec.formerly or _NO_NAMES
        self.default = spec.default if spec.default is not MISSING else self._implied_default()

    def _implied_default(self) -> Any:
        if self.array:
            return []
        return MISSING if self.struct is not None else PRIMITIVES[self.type]

    @property
    def shared_default(self) -> Any:
        """The default value of a tagged struct field. All messages share this one object, which saves allocations.

        Never modify the object: assign a new struct to the field instead.
        """
        if self._shared is None:
            assert self.struct is not None
            self._shared = self.struct()
        return self._shared

    def new_default(self) -> Any:
        """Return the default value, creating a new list or untagged struct so that messages do not share them."""
        if self.default is MISSING:
            assert self.struct is not None
            return self.shared_default if self.tag >= 0 else self.struct()
        return [] if type(self.default) is list else self.default

    def element(self) -> Field:
        """Return a field that describes one element of this array of strings or byte strings."""
        return Field(self.name, self.type, _PLAIN, _no_struct)

    def exists_in(self, version: int) -> bool:
        low, high = self.versions
        return low <= version <= high

    def nullable_in(self, version: int) -> bool:
        low, high = self.nullable
        return low <= version <= high

    def tagged_in(self, version: int) -> bool:
        low, high = self.tagged
        return low <= version <= high


class Schema:
    """The fields of a struct class. The schema of a message also has its API key, versions and compiled codecs."""

    __slots__ = ("decoders", "encoders", "fields", "flexible", "key", "name", "versions")

    def __init__(self, name: str, fields: tuple[Field, ...], key: int, versions: str, flexible: str) -> None:
        self.name = name
        self.fields = fields
        self.key = key
        self.versions = parse_range(versions)
        self.flexible = parse_range(flexible)
        self.encoders: dict[int, Callable[..., Any]] = {}
        self.decoders: dict[int, Callable[..., Any]] = {}

    def is_flexible(self, version: int) -> bool:
        """Whether `version` uses compact lengths and tagged fields (KIP-482)."""
        low, high = self.flexible
        return low <= version <= high


@dataclass_transform(kw_only_default=True, field_specifiers=(v,))
class SchemaMeta(type):
    """Turns the annotations of a class body into slots and a `Schema`."""

    def __new__(
        mcls,
        name: str,
        bases: tuple[type, ...],
        namespace: dict[str, Any],
        *,
        key: int = -1,
        versions: str = "0+",
        flexible: str = "none",
    ) -> SchemaMeta:
        if not bases:
            return super().__new__(mcls, name, bases, namespace)
        annotations = namespace.get("__annotations__", {})
        module = sys.modules[namespace["__module__"]].__dict__

        def scope(struct: str) -> type[Struct]:
            struct_class = namespace.get(struct) or module.get(struct)
            if struct_class is None:
                raise TypeError(f"{name}: {struct} is neither a field type nor a struct declared above")
            return struct_class  # type: ignore[no-any-return]

        fields = []
        for field_name, annotation in annotations.items():
            if annotation.startswith("ClassVar"):
                continue
            declared = namespace.pop(field_name, _PLAIN)
            spec = declared if type(declared) is FieldSpec else _PLAIN._replace(default=declared)
            fields.append(Field(field_name, annotation, spec, scope))
        if fields or bases != (_Base,):
            namespace["__slots__"] = (*(f.name for f in fields), "unknown_tagged_fields")
        cls = super().__new__(mcls, name, bases, namespace)
        cls.__schema__ = Schema(name, tuple(fields), key, versions, flexible)  # type: ignore[attr-defined]
        return cls

    def __init__(cls, name: str, bases: tuple[type, ...], namespace: dict[str, Any], **_: Any) -> None:
        super().__init__(name, bases, namespace)


class _Base(metaclass=SchemaMeta):
    __slots__ = ()


class Struct(_Base):
    """The base class of all structs.

    `unknown_tagged_fields` is None, or holds the (tag, bytes) pairs that the schema does not declare, so that they can
    be encoded again.
    """

    __slots__ = ()
    __schema__: ClassVar[Schema]
    unknown_tagged_fields: ClassVar[UnknownTags | None]  # a slot of every concrete class

    def __init__(self, **values: Any) -> None:
        cls = type(self)
        cls.__init__ = _compile_init(cls)  # type: ignore[method-assign]
        cls.__init__(self, **values)

    def __eq__(self, other: object) -> bool:
        if type(other) is not type(self):
            return NotImplemented
        names = (f.name for f in self.__schema__.fields)
        return (self.unknown_tagged_fields or None) == (other.unknown_tagged_fields or None) and all(
            getattr(self, name) == getattr(other, name) for name in names
        )

    __hash__ = None  # type: ignore[assignment]

    def __repr__(self) -> str:
        shown = [f"{f.name}={getattr(self, f.name)!r}" for f in self.__schema__.fields]
        if self.unknown_tagged_fields:
            shown.append(f"unknown_tagged_fields={self.unknown_tagged_fields!r}")
        return f"{type(self).__qualname__}({', '.join(shown)})"


def _compile_init(cls: type[Struct]) -> Callable[..., None]:
    """Compile an `__init__` that has a keyword argument for each field. This runs when `cls` is first instantiated."""
    scope: dict[str, Any] = {"M": MISSING}
    parameters, body = [], ["    self.unknown_tagged_fields = unknown_tagged_fields"]
    for i, field in enumerate(cls.__schema__.fields):
        if type(field.default) is list:
            parameters.append(f"{field.name}=M")
            body.append(f"    self.{field.name} = [] if {field.name} is M else {field.name}")
        elif field.default is MISSING and field.tag < 0:
            scope[f"S{i}"] = field.struct
            parameters.append(f"{field.name}=M")
            body.append(f"    self.{field.name} = S{i}() if {field.name} is M else {field.name}")
        else:
            scope[f"D{i}"] = field.shared_default if field.default is MISSING else field.default
            parameters.append(f"{field.name}=D{i}")
            body.append(f"    self.{field.name} = {field.name}")
    star = ", *, " + ", ".join([*parameters, "unknown_tagged_fields=None"])
    exec(f"def __init__(self{star}):\n" + "\n".join(body), scope)
    return scope["__init__"]  # type: ignore[no-any-return]
