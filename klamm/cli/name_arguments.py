"""Decodes names such as "café" in an ASCII locale, where Python leaves their UTF-8 bytes undecoded.

Paths, passwords and record data must stay undecoded, because `open` and `os.fsencode` turn them back into bytes.
"""

from __future__ import annotations

import argparse
import sys
from typing import Any, Final

_TEXT_OPTIONS: Final = frozenset(
    {
        "group", "groups", "transactional_id", "subject", "user", "users", "client", "client-id", "entity_name",
        "principal", "allow_principal", "deny_principal", "user_principal", "owner_principal", "renewer_principal",
        "filter",
    }
)  # fmt: skip
"""The options of all commands and tools whose values are compared with a cluster's text. Topic names are ASCII."""


def decode_names(args: argparse.Namespace) -> None:
    """Decode the names among the parsed arguments as UTF-8, if the locale is ASCII."""
    if sys.getfilesystemencoding() == "ascii":
        for option in _TEXT_OPTIONS & vars(args).keys():
            setattr(args, option, _decoded(getattr(args, option)))


def decoded_name(text: str) -> str:
    """Decode an argument that has turned out to be a name, and not a path."""
    return text.encode(errors="surrogateescape").decode(errors="surrogateescape")


def _decoded(value: Any) -> Any:
    if isinstance(value, str):
        return decoded_name(value)
    return [_decoded(each) for each in value] if isinstance(value, list) else value
