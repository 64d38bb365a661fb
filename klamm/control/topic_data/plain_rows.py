"""A shortcut of the `produce` control, for records that consist only of strings, bytes and plain JSON.

It returns the same record as `from_object(from_python(fields))`, in a fraction of the time. It declines everything that
needs a conversion, a warning or an error message.
"""

from __future__ import annotations

from json.encoder import c_make_encoder, encode_basestring  # type: ignore[attr-defined]
from typing import Any, Final

from klamm.client.producing import NewRecord
from klamm.kproto.records import Headers
from klamm.schemas.exact_json import Number
from klamm.schemas.record_json import RECENT_SECONDS

_FIELDS: Final = frozenset({"key", "value", "headers", "partition", "timestamp"})
_SCALARS: Final = frozenset({str, int, float, bool, type(None)})
"""Their subclasses do not count, because they may be written differently, as enums and `Number` are."""
_DEPTH_MAX: Final = 20
"""Deeper JSON is declined, which includes JSON that contains itself."""
_PARTITION_MAX: Final = (1 << 31) - 1
_TIMESTAMP_MAX: Final = (1 << 63) - 1
_encode_json: Final = c_make_encoder(
    markers=None,
    default=None,
    encoder=encode_basestring,
    indent=None,
    key_separator=":",
    item_separator=",",
    sort_keys=False,
    skipkeys=False,
    allow_nan=True,
)
"""Takes a value and an indentation level, and returns pieces of JSON.

`json.dumps` builds such an encoder for each call, which takes as long as encoding a small object.
"""


def plain_record(fields: object) -> NewRecord | None:
    """Serialize a record's fields, such as `{"key": "a", "value": {"id": 7}}`. Returns None to decline."""
    if type(fields) is not dict or not _FIELDS.issuperset(fields):
        return None
    partition = fields.get("partition")
    if partition is not None and not (type(partition) is int and 0 <= partition <= _PARTITION_MAX):
        return None
    timestamp = fields.get("timestamp")
    if timestamp is not None and not (
        type(timestamp) is int and 0 <= timestamp <= _TIMESTAMP_MAX and timestamp not in RECENT_SECONDS
    ):
        return None
    try:
        headers = _headers(fields["headers"]) if "headers" in fields else ()
        return NewRecord(partition, _bytes(fields.get("key")), _bytes(fields.get("value")), headers, timestamp)
    except ValueError:
        return None


def _headers(given: Any) -> Headers:
    """Serialize a dict or a list of pairs. Raises ValueError to decline."""
    if type(given) not in (dict, list):
        raise ValueError("not plain headers")
    pairs = given.items() if type(given) is dict else given
    headers = []
    for pair in pairs:
        if type(pair) is not tuple:
            raise ValueError("not a plain header")
        name, value = pair
        if type(name) is not str or not name.isascii():
            raise ValueError("not a plain header name")
        headers.append((name, _bytes(value)))
    return tuple(headers)


def _bytes(data: Any) -> bytes | None:
    """Serialize a key, value or header value. Raises ValueError to decline."""
    if type(data) is str:
        return data.encode()
    if data is None or type(data) is bytes:
        return data
    may_be_base64 = type(data) is dict and "base64" in data
    if may_be_base64 or not _is_plain_json(data, _DEPTH_MAX):
        raise ValueError("not plain JSON")
    return "".join(_encode_json(data, 0)).encode()


def _is_plain_json(tree: Any, depth_left: int) -> bool:
    if depth_left == 0:
        return False
    if type(tree) is dict:
        for name, item in tree.items():
            if type(name) is not str or not (type(item) in _SCALARS or _is_plain_json(item, depth_left - 1)):
                return False
        return True
    if type(tree) is list:
        for item in tree:  # noqa: SIM110  # `all` would add a generator for each list
            if not _is_plain_json(item, depth_left - 1):
                return False
        return True
    if type(tree) is Number:  # from HTTP. The encoder writes 0.5 as it came, but not 0.50
        return tree.text == float.__repr__(tree)
    return type(tree) in _SCALARS
