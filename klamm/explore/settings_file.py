"""Reads the file of `klamm explore --config`, and turns it into the command line that it stands for."""

from __future__ import annotations

import difflib
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

from klamm.system.command_lines import join_command
from klamm.system.nesting import parse_toml
from klamm.system.text_files import decode_text, read_limited
from klamm.testing.applications.supervisor import command_words

_PATHS: Final = ("seed", "accept", "json", "html")
"""The keys whose values are paths. A relative path starts at the TOML file's directory."""
_VALUES: Final = (
    "input", "items", "output", "check", "before", "jobs", "port", "engine", "start-timeout", "quiet", "patience",
    "outage", "budget",
)  # fmt: skip
_SWITCHES: Final = ("exactly-once", "strict", "quick", "registry")
_TABLES: Final = {"services": "service", "dependencies": "dependency", "env": "env", "override": "override"}
"""The tables, each with the option that takes one of its entries."""
_LISTS: Final = ("ignore", "totals", "events", "fail-on")
_KEYS: Final = ("command", *_LISTS, *_PATHS, *_VALUES, *_SWITCHES, *_TABLES)


def read_settings(path: Path) -> tuple[list[str], list[str]]:
    """Return the file's options as arguments, and the application's command. Raises ValueError."""
    try:
        content = parse_toml(decode_text(read_limited(path)))
        keys = [key.lower().replace("_", "-") for key in content]
        if twice := next((key for key, count in Counter(keys).items() if count > 1), None):
            raise ValueError(f"{twice} is set twice")
        settings = dict(zip(keys, content.values(), strict=True))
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
            yield f"--{_TABLES[key]}={name}={_entry(key, name, each)}"
    elif key in _LISTS:
        values = value if isinstance(value, list) else [value]
        yield from (f"--{key}={_text(key, each)}" for each in values)
    elif key in _SWITCHES and isinstance(value, bool):
        if value:
            yield "--registry=0" if key == "registry" else f"--{key}"
    elif key in _SWITCHES and key != "registry":
        raise ValueError(f"{key} must be true or false")
    else:
        yield f"--{key}={folder / _text(key, value) if key in _PATHS else _text(key, value)}"


def _entry(table: str, name: str, value: Any) -> str:
    if table == "env" and name.replace("_", "-") in _KEYS:  # TOML puts each later line into that table
        raise ValueError(f"{name} is in the table [env]: move it above the first table, or pass it as --env")
    if table == "services":
        return join_command(_words(f"{table}.{name}", value))
    return str(value).lower() if isinstance(value, bool) else _text(f"{table}.{name}", value)


def _flattened(table: dict[str, Any]) -> Iterator[tuple[str, Any]]:
    """Yield a table's entries. TOML reads a name with dots, such as that of a broker setting, as nested tables."""
    for name, value in table.items():
        if isinstance(value, dict):
            yield from ((f"{name}.{inner}", each) for inner, each in _flattened(value))
        else:
            yield name, value


def _text(key: str, value: Any) -> str:
    if isinstance(value, bool) or not isinstance(value, str | int | float):
        raise ValueError(f"{key} must be a string or a number")
    return str(value)


def split_command(name: str, line: str) -> list[str]:
    """Split the command line that the key or option `name` has into words. Raises ValueError."""
    try:
        return [str(word) for word in command_words(line)] if line.strip() else []
    except ValueError as error:
        raise ValueError(f"{name}: {error}") from None


def _words(key: str, value: Any) -> list[str]:
    if isinstance(value, str):
        return split_command(key, value)
    if not isinstance(value, list):
        raise ValueError(f"{key} must be a string or a list of words")
    return [_text(key, word) for word in value]
