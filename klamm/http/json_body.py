"""Encodes JSON responses in steps, so that large ones do not block the event loop."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any, Final

from klamm.runtime.steps import in_parts

if TYPE_CHECKING:
    from klamm.runtime.steps import Work

_ITEMS_PER_STEP: Final = 50


def json_body(tree: Any) -> Work[bytes]:
    """Encode `tree` as compact JSON.

    If `tree` or one of its top-level fields is a long list, that list is encoded in steps.
    """
    pieces: list[bytes] = []
    if isinstance(tree, dict) and any(_is_long(value) for value in tree.values()):
        separator = b"{"
        for name, value in tree.items():
            pieces += (separator, _encoded(name), b":")
            yield from _add(pieces, value)
            separator = b","
        pieces.append(b"}")
    else:
        yield from _add(pieces, tree)
    return b"".join(pieces)


def _add(pieces: list[bytes], value: Any) -> Work[None]:
    if not _is_long(value):
        pieces.append(_encoded(value))
        return
    separator = b"["
    for part in in_parts(value, _ITEMS_PER_STEP):
        pieces += (separator, _encoded(part)[1:-1])
        separator = b","
        yield
    pieces.append(b"]")


def _is_long(value: Any) -> bool:
    return isinstance(value, list) and len(value) > _ITEMS_PER_STEP


def _encoded(value: Any) -> bytes:
    return json.dumps(value, ensure_ascii=False, separators=(",", ":")).encode("utf-8", "replace")
