"""Recognizes the files that klamm has written by their content. Commands overwrite or remove only such files."""

from __future__ import annotations

import json
import os
from collections.abc import Callable
from typing import Any, Final

_CHECKED_BYTES: Final = 1 << 20


def has_other_data(path: str, is_klamms: Callable[[bytes], bool]) -> bool:
    """Return whether `path` is a non-empty regular file that klamm did not write. Raises OSError.

    `is_klamms(content)` decides whether klamm wrote the file.
    """
    if not os.path.isfile(path):
        return False
    with open(path, "rb") as file:
        data = file.read(_CHECKED_BYTES)
    return bool(data.strip()) and not is_klamms(data)


def json_object(data: bytes) -> dict[str, Any]:
    """Parse `data` as a JSON object. Return an empty dict if it is anything else."""
    try:
        value = json.loads(data)
    except (ValueError, RecursionError):
        return {}
    return value if isinstance(value, dict) else {}


def is_ready_file(data: bytes) -> bool:
    """Return whether `data` is the ready file of a broker, cluster or proxy.

    The key `bootstrap_servers` alone does not prove it, because a client's settings file can have that key too.
    """
    keys = json_object(data).keys()
    return keys == {"bootstrap_servers"} or keys >= {"bootstrap_servers", "nodes"}


def is_trace(data: bytes) -> bool:
    return "klamm_trace" in json_object(data.partition(b"\n")[0])
