"""Reads and writes Avro's binary encoding. Values have the form of plain JSON: a union has no names of its branches."""

from __future__ import annotations

import struct
from collections.abc import Callable
from decimal import Decimal, InvalidOperation, localcontext
from typing import TYPE_CHECKING, Any, Final

from klamm.kproto.varint import read_varlong, write_varint

if TYPE_CHECKING:
    from klamm.schemas.avro.schema import AvroSchema

Reader = Callable[[bytes, int], tuple[Any, int]]
"""(data, position) -> the value, and the position after it."""

_FLOAT: Final = struct.Struct("<f")
_DOUBLE: Final = struct.Struct("<d")
_ITEMS_MAX: Final = 1_000_000


class AvroDataError(ValueError):
    """Data that does not match its schema."""


def read_avro(schema: AvroSchema) -> Callable[[bytes], Any]:
    """A function that decodes whole values. It raises AvroDataError."""
    read = _reader(schema, {})

    def decode(data: bytes) -> Any:
        try:
            value, position = read(data, 0)
        except AvroDataError:
            raise
        except (IndexError, struct.error, ValueError, RecursionError) as error:
            raise AvroDataError(f"the data does not match its Avro schema: {error}") from None
        if position != len(data):
            raise AvroDataError(f"{len(data) - position} bytes after the end of the Avro value")
        return value

    return decode


def _bytes(data: bytes, position: int) -> tuple[bytes, int]:
    size, position = read_varlong(data, position)
    if not 0 <= size <= len(data) - position:
        raise AvroDataError(f"a length of {size}, but only {len(data) - position} bytes are left")
    return data[position : position + size], position + size


def _string(data: bytes, position: int) -> tuple[str, int]:
    raw, position = _bytes(data, position)
    return raw.decode(), position


def _latin(data: bytes, position: int) -> tuple[str, int]:
    """Bytes as text, as in Avro's JSON encoding."""
    raw, position = _bytes(data, position)
    return raw.decode("latin-1"), position


def _boolean(data: bytes, position: int) -> tuple[bool, int]:
    return data[position] != 0, position + 1


def _float(data: bytes, position: int) -> tuple[float, int]:
    return _FLOAT.unpack_from(data, position)[0], position + 4


def _double(data: bytes, position: int) -> tuple[float, int]:
    return _DOUBLE.unpack_from(data, position)[0], position + 8


_PRIMITIVES: Final[dict[str, Reader]] = {
    "null": lambda data, position: (None, position),
    "boolean": _boolean,
    "int": read_varlong,
    "long": read_varlong,
    "float": _float,
    "double": _double,
    "bytes": _latin,
    "string": _string,
}


def _reader(schema: AvroSchema, known: dict[int, list[Reader]]) -> Reader:
    """`known`: the readers of records, by the id of their schema, as a record can contain itself."""
    kind = schema.type_name
    if kind in ("bytes", "fixed") and schema.props.get("logicalType") == "decimal":
        return _decimal(schema)
    if kind in _PRIMITIVES:
        return _PRIMITIVES[kind]
    if kind == "fixed":
        return lambda data, position: (_exactly(data, position, schema.size).decode("latin-1"), position + schema.size)
    if kind == "enum":
        return _enum(schema.symbols)
    if kind == "union":
        return _union([_reader(branch, known) for branch in schema.branches])
    if kind in ("array", "map"):
        assert schema.of is not None
        return (_array if kind == "array" else _map)(_reader(schema.of, known))
    holder = known.get(id(schema))
    if holder is not None:
        return lambda data, position: holder[0](data, position)
    new: list[Reader] = []
    known[id(schema)] = new
    new.append(_record([(field.name, _reader(field.schema, known)) for field in schema.fields]))
    return new[0]


def _exactly(data: bytes, position: int, size: int) -> bytes:
    if len(data) - position < size:
        raise AvroDataError(f"{size} bytes expected, but only {len(data) - position} are left")
    return data[position : position + size]


def _decimal(schema: AvroSchema) -> Reader:
    scale = schema.props.get("scale", 0)
    scale = scale if isinstance(scale, int) else 0

    def read(data: bytes, position: int) -> tuple[str, int]:
        if schema.type_name == "fixed":
            raw, position = _exactly(data, position, schema.size), position + schema.size
        else:
            raw, position = _bytes(data, position)
        number = int.from_bytes(raw, "big", signed=True)
        digits = tuple(int(digit) for digit in str(abs(number)))
        return f"{Decimal((number < 0, digits, -scale)):f}", position

    return read


def _enum(symbols: list[str]) -> Reader:
    def read(data: bytes, position: int) -> tuple[str, int]:
        index, position = read_varlong(data, position)
        return symbols[_index(index, len(symbols))], position

    return read


def _union(branches: list[Reader]) -> Reader:
    def read(data: bytes, position: int) -> tuple[Any, int]:
        index, position = read_varlong(data, position)
        return branches[_index(index, len(branches))](data, position)

    return read


def _index(index: int, count: int) -> int:
    if not 0 <= index < count:
        raise AvroDataError(f"number {index} of {count} choices")
    return index


def _record(fields: list[tuple[str, Reader]]) -> Reader:
    def read(data: bytes, position: int) -> tuple[dict[str, Any], int]:
        value = {}
        for name, read_field in fields:
            value[name], position = read_field(data, position)
        return value, position

    return read


def _blocks(data: bytes, position: int) -> tuple[int, int]:
    """The number of items in the next block; 0 at the end."""
    count, position = read_varlong(data, position)
    if count < 0:
        count, (_, position) = -count, read_varlong(data, position)
    if count > _ITEMS_MAX:
        raise AvroDataError(f"a block of {count} items")
    return count, position


def _array(read_item: Reader) -> Reader:
    def read(data: bytes, position: int) -> tuple[list[Any], int]:
        items: list[Any] = []
        count, position = _blocks(data, position)
        while count:
            if len(items) + count > max(_ITEMS_MAX, len(data)):  # items without bytes can be of any number
                raise AvroDataError(f"a list of over {len(items) + count} items")
            for _ in range(count):
                item, position = read_item(data, position)
                items.append(item)
            count, position = _blocks(data, position)
        return items, position

    return read


def _map(read_item: Reader) -> Reader:
    def read(data: bytes, position: int) -> tuple[dict[str, Any], int]:
        items = {}
        count, position = _blocks(data, position)
        while count:
            for _ in range(count):
                key, position = _string(data, position)
                items[key], position = read_item(data, position)
            count, position = _blocks(data, position)
        return items, position

    return read


# -- writing


def write_avro(schema: AvroSchema, value: Any) -> bytes:
    """Encode a JSON value. Raises AvroDataError, which names the field."""
    out = bytearray()
    _write(out, schema, value, "value")
    return bytes(out)


def _put_bytes(out: bytearray, data: bytes) -> None:
    out += write_varint(len(data))
    out += data


def _write(out: bytearray, schema: AvroSchema, value: Any, path: str) -> None:
    kind = schema.type_name
    if kind == "union":
        for index, branch in enumerate(schema.branches):
            attempt = bytearray()
            try:
                _write(attempt, branch, value, path)
            except AvroDataError:
                continue
            out += write_varint(index)
            out += attempt
            return
        if isinstance(value, dict) and len(value) == 1:  # Avro's own JSON has the name of the branch: {"string": "x"}
            ((name, inner),) = value.items()
            for index, branch in enumerate(schema.branches):
                if name == branch.full_name:
                    out += write_varint(index)
                    _write(out, branch, inner, path)
                    return
        raise _expected(path, " or ".join(branch.full_name for branch in schema.branches), value)
    if schema.is_record:
        _write_record(out, schema, value, path)
    elif kind == "array" and isinstance(value, list) and schema.of is not None:
        if value:
            out += write_varint(len(value))
        for index, item in enumerate(value):
            _write(out, schema.of, item, f"{path}[{index}]")
        out.append(0)
    elif kind == "map" and isinstance(value, dict) and schema.of is not None:
        if value:
            out += write_varint(len(value))
        for key, item in value.items():
            _put_bytes(out, key.encode())
            _write(out, schema.of, item, f"{path}.{key}")
        out.append(0)
    else:
        _write_scalar(out, schema, value, path)


def _write_record(out: bytearray, schema: AvroSchema, value: Any, path: str) -> None:
    if not isinstance(value, dict):
        raise _expected(path, schema.full_name, value)
    unknown = value.keys() - schema.fields_by_name.keys()
    if unknown:
        raise AvroDataError(f"{path}: {schema.full_name} has no field {sorted(unknown)[0]}")
    for field in schema.fields:
        if field.name not in value and not field.has_default:
            raise AvroDataError(f"{path}.{field.name} is missing")
        _write(out, field.schema, value.get(field.name, field.default), f"{path}.{field.name}")


_BITS: Final = {"int": 31, "long": 63}


def _write_scalar(out: bytearray, schema: AvroSchema, value: Any, path: str) -> None:
    kind, is_number = schema.type_name, isinstance(value, int | float) and not isinstance(value, bool)
    if kind in ("bytes", "fixed") and schema.props.get("logicalType") == "decimal":
        _put_raw(out, schema, _decimal_bytes(schema, value, path), path)
    elif kind in ("bytes", "fixed") and isinstance(value, str):
        try:
            _put_raw(out, schema, value.encode("latin-1"), path)
        except UnicodeEncodeError:
            raise _expected(path, "bytes, with characters up to \\u00ff", value) from None
    elif kind == "null" and value is None:
        return
    elif kind == "boolean" and isinstance(value, bool):
        out.append(value)
    elif kind in _BITS and isinstance(value, int) and is_number and -(1 << _BITS[kind]) <= value < 1 << _BITS[kind]:
        out += write_varint(value)
    elif kind in ("float", "double") and is_number:
        try:
            out += (_FLOAT if kind == "float" else _DOUBLE).pack(value)
        except (OverflowError, struct.error):
            raise _expected(path, kind, value) from None
    elif kind == "string" and isinstance(value, str):
        _put_bytes(out, value.encode("utf-8", "replace"))
    elif kind == "enum" and value in schema.symbols:
        out += write_varint(schema.symbols.index(value))
    else:
        wanted = f"one of {', '.join(schema.symbols)}" if kind == "enum" else kind
        raise _expected(path, wanted, value)


def _put_raw(out: bytearray, schema: AvroSchema, data: bytes, path: str) -> None:
    if schema.type_name == "bytes":
        _put_bytes(out, data)
    elif len(data) == schema.size:
        out += data
    else:
        raise AvroDataError(f"{path}: {schema.full_name} has {schema.size} bytes, not {len(data)}")


def _decimal_bytes(schema: AvroSchema, value: Any, path: str) -> bytes:
    scale = schema.props.get("scale", 0)
    try:
        with localcontext() as context:
            context.prec = 1000
            number = Decimal(str(value)).scaleb(scale)
            if isinstance(value, bool) or number != number.to_integral_value():
                raise InvalidOperation
            whole = int(number)
    except (InvalidOperation, OverflowError, ValueError):
        raise _expected(path, f"a decimal with up to {scale} digits after the point", value) from None
    size = schema.size if schema.type_name == "fixed" else (whole + (whole < 0)).bit_length() // 8 + 1
    try:
        return whole.to_bytes(size, "big", signed=True)
    except OverflowError:
        raise _expected(path, f"a decimal of {size} bytes", value) from None


def _expected(path: str, wanted: str, value: Any) -> AvroDataError:
    return AvroDataError(f"{path}: expected {wanted}, not {str(value)[:100]!r}")
