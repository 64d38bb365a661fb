"""Commands replace and remove only files that klamm has written. They know these by their content."""

from __future__ import annotations

import json
import os
from collections.abc import Callable
from typing import Any, Final

_CHECKED_BYTES: Final = 1 << 20


def has_other_data(path: str, is_klamms: Callable[[bytes], bool]) -> bool:
    """Whether `path` is a regular file that is neither empty nor klamm's. Raises OSError."""
    if not os.path.isfile(path):
        return False
    with open(path, "rb") as file:
        data = file.read(_CHECKED_BYTES)
    return bool(data.strip()) and not is_klamms(data)


def json_object(data: bytes) -> dict[str, Any]:
    """The JSON object in `data`; empty for anything else."""
    try:
        value = json.loads(data)
    except (ValueError, RecursionError):
        return {}
    return value if isinstance(value, dict) else {}


def is_ready_file(data: bytes) -> bool:
    """Whether a broker, a cluster or a proxy has written this. Clients' settings can have `bootstrap_servers` too."""
    keys = json_object(data).keys()
    return keys == {"bootstrap_servers"} or keys >= {"bootstrap_servers", "nodes"}


def is_trace(data: bytes) -> bool:
    return "klamm_trace" in json_object(data.partition(b"\n")[0])
