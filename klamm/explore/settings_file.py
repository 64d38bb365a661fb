"""Reads the file of `klamm explore --config`, and turns it into the arguments of the command line that it stands for."""

from __future__ import annotations

import difflib
import shlex
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

from klamm.system.text_files import decode_text
from klamm.testing.applications.supervisor import command_words

_PATHS: Final = ("seed", "accept", "json", "html")
_VALUES: Final = (
    "input", "items", "output", "check", "before", "jobs", "port", "engine", "start-timeout", "quiet", "patience",
    "outage", "budget",
)  # fmt: skip
_SWITCHES: Final = ("exactly-once", "strict", "registry")
_TABLES: Final = {"services": "service", "dependencies": "dependency", "env": "env", "override": "override"}
"""The tables, each with the option that takes one of its entries."""
_KEYS: Final = ("command", "ignore", *_PATHS, *_VALUES, *_SWITCHES, *_TABLES)


def read_settings(path: Path) -> tuple[list[str], list[str]]:
    """Return the file's options as arguments, and the application's command. Raises ValueError."""
    try:
        content = tomllib.loads(decode_text(path.read_bytes()))
        settings = {key.lower().replace("_", "-"): value for key, value in content.items()}
        command = _words("command", settings.pop("command", []))
        return [word for key, value in settings.items() for word in _arguments(key, value, path.parent)], command
    except (ValueError, OSError) as error:
        raise ValueError(f"--config {path}: {getattr(error, 'strerror', None) or error}") from None


def _arguments(key: str, value: Any, folder: Path) -> Iterator[str]:
    if key not in _KEYS:
        similar = difflib.get_close_matches(key, _KEYS, 1)
        raise ValueError(
            f"there is no key {key!r}; "
            + (f"did you mean {similar[0]}?" if similar else f"the keys are {', '.join(_KEYS)}")
        )
    if key in _TABLES:
        if not isinstance(value, dict):
            raise ValueError(f"{key} must be a table, as in [{key}]")
        for name, each in _flattened(value):
            text = shlex.join(_words(f"{key}.{name}", each)) if key == "services" else _text(f"{key}.{name}", each)
            yield f"--{_TABLES[key]}={name}={text}"
    elif key == "ignore":
        yield from (f"--ignore={_text(key, each)}" for each in (value if isinstance(value, list) else [value]))
    elif key in _SWITCHES and isinstance(value, bool):
        yield from [f"--{key}=0" if key == "registry" else f"--{key}"] * value
    elif key in _SWITCHES and key != "registry":
        raise ValueError(f"{key} must be true or false")
    else:
        yield f"--{key}={folder / _text(key, value) if key in _PATHS else _text(key, value)}"


def _flattened(table: dict[str, Any]) -> Iterator[tuple[str, Any]]:
    """Yield a table's entries. TOML reads a name with dots, such as that of a broker setting, as nested tables."""
    for name, value in table.items():
        if isinstance(value, dict):
            yield from ((f"{name}.{inner}", each) for inner, each in _flattened(value))
        else:
            yield name, value


def _text(key: str, value: Any) -> str:
    if not isinstance(value, str | int | float):
        raise ValueError(f"{key} must be a string or a number")
    return str(value).lower() if isinstance(value, bool) else str(value)


def _words(key: str, value: Any) -> list[str]:
    if isinstance(value, str):
        return [str(word) for word in command_words(value)] if value.strip() else []
    if not isinstance(value, list):
        raise ValueError(f"{key} must be a string or a list of words")
    return [_text(key, word) for word in value]
