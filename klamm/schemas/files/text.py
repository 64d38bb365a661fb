"""Reads the text of a schema file of any type, and refuses one that is too large or nested too deeply."""

from __future__ import annotations

import json
import re
from typing import Final

from klamm.system.text_files import MIB, read_text

COMMENT: Final = r"//[^\n]*+|/\*.*?(?:\*/|\Z)"
STRING: Final = r""""(?:[^"\\\n]++|\\.)*+"?|'(?:[^'\\\n]++|\\.)*+'?"""
"""A string of Protobuf or JSON. Like `COMMENT`, it also matches without its end, which keeps a scan O(n)."""
_BRACKET: Final = re.compile(rf"{COMMENT}|{STRING}|(?P<open>[{{\[(<])|(?P<close>[}}\])>])", re.DOTALL)
_BYTES_MAX: Final = 16 * MIB
"""The largest request that klamm's registry can accept. By default, a registry stores schemas of up to 1 MiB."""
_DEPTH_MAX: Final = 1000
"""The limit for nested brackets. The registry has lower limits, but takes seconds to parse a huge file first."""
_REQUEST_FIELDS: Final = ("schema", "schemaType", "references", "metadata", "ruleSet")
_WRAPPER_FIELDS: Final = frozenset((*_REQUEST_FIELDS, "subject", "version", "id", "guid", "ts", "deleted", "type"))
"""The fields of a registry's requests and responses, and of `klamm schemas show --json`."""
_KINDS: Final = ("AVRO", "JSON", "PROTOBUF")
_ONLY_AVRO: Final = ("record", "error", "enum", "fixed", "map", "int", "long", "float", "double", "bytes")
"""The types that JSON Schema lacks."""


def read_schema(path: str) -> str:
    """Return a file's text with Unix line endings. Raises OSError or ValueError."""
    text = read_text(path, path, bytes_max=_BYTES_MAX)
    depth = 0
    for part in _BRACKET.finditer(text):
        if part.lastgroup == "open":
            depth += 1
        elif part.lastgroup == "close":
            depth -= 1
        if depth > _DEPTH_MAX:
            raise ValueError(f"{path} is nested too deeply: the limit is {_DEPTH_MAX:,} levels of brackets")
    return text


def is_avro(text: str) -> bool:
    """Return whether a text can be an Avro schema, but no JSON Schema. Many projects name their Avro files `*.json`."""
    try:
        content = json.loads(text)
    except (ValueError, RecursionError):
        return False
    while isinstance(content, dict) and content.get("type") == "array" and isinstance(content.get("items"), dict | str):
        content = content["items"]
    if isinstance(content, dict):
        return content.get("type") in _ONLY_AVRO and "$schema" not in content
    return isinstance(content, list | str)


def unwrap(text: str, path: str) -> tuple[str, str] | None:
    """Return the type and text of the schema in a registry's request or response, or None for any other file.

    As a JSON Schema, such a file would be valid, and accept everything. Raises ValueError if it cannot be unwrapped.
    """
    try:
        content = json.loads(text) if '"schema"' in text else None
    except (ValueError, RecursionError):
        return None
    if not isinstance(content, dict) or "schema" not in content or not _WRAPPER_FIELDS.issuperset(content):
        return None
    kind = content.get("schemaType") or content.get("type") or "AVRO"
    if kind not in _KINDS:  # such as a JSON Schema's "object"
        return None
    if not isinstance(content["schema"], str) or content.get("references"):
        raise ValueError(f'{path} only wraps a schema: save the content of its field "schema" as a file of its own')
    return kind, content["schema"]
