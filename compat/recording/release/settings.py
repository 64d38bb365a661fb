"""Writes the settings of a release into klamm/server/config/tables.

Their documentation and effect, and checks that Kafka has in code, are written by hand.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final, NamedTuple

from compat.recording.release.source import Source, import_used, insert_sorted, shared_letters
from klamm.server.config import keys
from klamm.server.config.keys import ConfigKey, OneOf, Range, Valid

_TABLES: Final[Mapping[str, str]] = {
    "broker": "broker.py",
    "topic": "topic.py",
    "group": "group.py",
    "client-metrics": "client_metrics.py",
}
"""Kind of settings -> the module with its table. Quotas are in one module, by name."""
_GROUPED_FROM: Final = 100_000
"""Numbers from here on have an underscore in front of each three digits."""
_FIELDS: Final = ("type", "default", "importance", "update_mode", "internal", "synonyms")
"""The facts about a setting in the corpus, except its valid values."""


class _Row(NamedTuple):
    source: Source
    call: ast.Call
    key: ConfigKey


def write(root: Path, table: Mapping[str, Any]) -> Iterator[Path | str]:
    """Bring the rows to the settings of a release; gives changed files, and what is left to do."""
    config = root / "klamm/server/config"
    sources = {path.name: Source(path) for path in sorted((config / "tables").glob("*.py"))}
    kinds = [(table[kind], module) for kind, module in _TABLES.items()]
    kinds += [(rows, "quotas.py") for rows in table["quota"].values()]
    for settings, module in kinds:
        rows = {row.key.name: row for row in _rows(sources[module])}
        for setting in settings:
            yield from _merge(rows, setting)
        manuals = ("broker.py", "security.py") if module == "broker.py" else ("resources.py",)
        documented = "".join((config / "manual" / name).read_text(encoding="utf-8") for name in manuals)
        if missing := [setting["name"] for setting in settings if f'"{setting["name"]}":' not in documented]:
            yield f"add to klamm/server/config/manual/{manuals[0]}: {', '.join(missing)}"
    for source in sources.values():
        if source.save():
            import_used(source.path, keys)
            yield source.path


def _rows(source: Source) -> Iterator[_Row]:
    for node in ast.walk(source.tree):
        if isinstance(node, ast.Call) and ast.unparse(node.func) == "ConfigKey":
            yield _Row(source, node, eval(compile(ast.Expression(node), "<row>", "eval"), dict(vars(keys))))


def _merge(rows: Mapping[str, _Row], setting: Mapping[str, Any]) -> Iterator[str]:
    """Write a setting's row if it is new or tells something else."""
    name = setting["name"]
    there = rows.get(name)
    valid, is_known = _valid(setting)
    wanted = ConfigKey(
        name=name,
        type=setting["type"],
        default=keys.REQUIRED if setting["required"] else _value(setting["default"]),
        valid=valid,
        importance=setting["importance"],
        update_mode=setting.get("dynamicUpdateMode", keys.READ_ONLY),
        internal=setting.get("internal", False),
        synonyms=tuple(setting.get("brokerSynonyms", [setting[k] for k in ("brokerSynonym",) if k in setting])),
    )
    if there is None:
        if not is_known:
            yield f"check the values of {name} as Kafka does ({setting['validator']}), in klamm/server/config/keys.py"
        near = max(rows.values(), key=lambda row: shared_letters(row.key.name, name))
        table = [(row.key.name, row.call) for row in rows.values() if row.source is near.source]
        insert_sorted(near.source, table, name, f"    {_line(wanted)},")
        return
    key = there.key
    changed = {field: getattr(wanted, field) for field in _FIELDS if getattr(wanted, field) != getattr(key, field)}
    if is_known and isinstance(key.valid, Range | OneOf) and _plain(key.valid) != _plain(valid):
        changed["valid"] = valid
    if changed:
        there.source.replace(there.call, [f"    {_line(key._replace(**changed))},"])


def _plain(valid: Valid | None) -> object:
    """Valid values without the order of options."""
    return (frozenset(valid.options), valid.ignore_case) if isinstance(valid, OneOf) else valid


def _value(default: Any) -> Any:
    return tuple(default) if isinstance(default, list) else default


def _valid(setting: Mapping[str, Any]) -> tuple[Valid | None, bool]:
    """The valid values, and whether they follow from the corpus."""
    text, validator = setting.get("validValues", ""), setting.get("validator")
    number = float if setting["type"] == "DOUBLE" else int
    if match := re.fullmatch(r"\[(\S+?),\.\.\.(?:,(\S+))?\]", text):
        return Range(number(match[1]), number(match[2]) if match[2] else None), True
    if match := re.fullmatch(r"(\(case insensitive\) )?\[(.+)\]", text):
        return OneOf(tuple(match[2].split(", ")), bool(match[1])), True
    return None, validator in (None, "ValidList")


def _line(key: ConfigKey) -> str:
    """The row of a setting as Python."""
    constants = {id(value): name for name, value in vars(keys).items() if isinstance(value, keys.Rule | keys.Required)}
    words = [_text(key.name), key.type, constants.get(id(key.default)) or _text(key.default)]
    words += [constants.get(id(key.valid)) or _valid_text(key.valid), key.importance]
    if key.update_mode != keys.READ_ONLY:
        words.append(key.update_mode.upper().replace("-", "_"))
    words += [f"{name}=True" for name in ("internal", "non_empty") if getattr(key, name)]
    words += [f"synonyms={_text(key.synonyms)}"] if key.synonyms else []
    return f"ConfigKey({', '.join(words)})"


def _valid_text(valid: Valid | None) -> str:
    if isinstance(valid, OneOf):
        return f"{'any_case' if valid.ignore_case else 'one_of'}({', '.join(map(_text, valid.options))})"
    if isinstance(valid, Range):
        ends = [end for end in valid if end is not None]
        return f"{'between' if len(ends) == 2 else 'at_least'}({', '.join(map(_text, ends))})"
    return "None"


def _text(value: object) -> str:
    if isinstance(value, tuple):
        return f"({', '.join(map(_text, value))}{',' if len(value) == 1 else ''})"
    if isinstance(value, str):
        return f'"{value}"'
    if value in (keys.INT_MAX, keys.LONG_MAX) and isinstance(value, int):
        return "INT_MAX" if value == keys.INT_MAX else "LONG_MAX"
    return f"{value:_}" if isinstance(value, int) and value >= _GROUPED_FROM else repr(value)
