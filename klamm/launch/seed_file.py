"""Parses a seed, which declares topics, groups, schemas and records: TOML, JSON, JSON Lines or Python data."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Mapping, Sequence
from contextlib import closing
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from klamm.control.seed import (
    DECODED_LINE_ADVICE,
    NewGroup,
    NewTopic,
    Seed,
    implied_schema_parts,
    new_group,
    parse_group,
)
from klamm.launch.spec import group_list, setting_texts
from klamm.schemas.exact_json import Number
from klamm.schemas.exported_records import CSV_HEADER
from klamm.schemas.record_json import LENIENT, PARTS, SCHEMA_TYPES, from_object, from_python
from klamm.system.nesting import parse_toml
from klamm.system.text_files import MIB, decode_text, read_chunks, read_text, unix_lines

if TYPE_CHECKING:
    from klamm.client.producing import NewRecord
    from klamm.findings import Kind
    from klamm.schemas.files.loading import LoadedSchema

_SEED_BYTES_MAX: Final = 1024 * MIB
_JSON_ARRAY: Final = r"""\s*\[\s*(?:[{\]]|(?:"[^"\n]*"|[\w.-]+)\s*,)"""
"""The start of an array, such as `[{` or `["a",`. A TOML table's header also starts with a bracket."""
_SEED_START: Final = r"""(?:\s++|#.*+)*+(?:\Z|\{|\[*+\s*+["']?(?:topics|schemas|groups|allow))"""
"""The start of any seed: after comments, a JSON object or one of the TOML keys."""
_YAML_START: Final = r"(?:\s++|#.*+)*+(?:---|- |[\w-]++:(?:\s|\Z))"
_List: Final = list | tuple
_TOPIC_KEYS: Final = {
    "name": str,
    "partitions": int,
    "replication_factor": int,
    "config": Mapping,
    "records": _List,
    **{f"{part}_schema": str | dict for part in PARTS},
}
_GROUP_KEYS: Final = {"name": str, "type": str, "config": Mapping}
_SCHEMA_KEYS: Final = {
    "subject": str,
    "type": str,
    "schema": str | dict | list,
    "file": str | os.PathLike,
    "references": _List,
    "include": _List,
}
_EXPECTED: Final = {str: "a string", int: "a number from 1", Mapping: "a table", _List: "a list"}


def read_seed(path: str, *, has_registry: bool = False) -> Seed:
    """Read and validate a seed file. Raises ValueError or OSError."""
    try:
        text = _read_text(path)
        if _is_json_lines(text):
            from klamm.launch.seed_lines import parse_lines

            return parse_lines(text, partial(_from_fields, may_have_subject=has_registry))
        return parse_seed(_parse_document(text), os.path.dirname(path), "the file", has_registry=has_registry)
    except RecursionError:
        raise ValueError(f"--seed {path}: the file is nested too deeply") from None
    except ValueError as error:
        raise ValueError(f"--seed {path}: {error}") from None
    except MemoryError:
        raise ValueError(f"--seed {path}: the file does not fit into memory; load it with 'klamm produce'") from None


def _read_text(path: str) -> str:
    """Read a seed file, but refuse one in another format after its first chunk. Raises ValueError or OSError."""
    with closing(read_chunks(path, _SEED_BYTES_MAX)) as chunks:
        first = next(chunks, b"")
        start = unix_lines(decode_text(first, errors="replace"))
        if re.match(_JSON_ARRAY, start):
            raise ValueError("the file is a JSON array, but records must be JSON Lines: convert it with jq -c '.[]'")
        if re.match(_YAML_START, start):
            raise ValueError("the file is YAML, but a seed must be TOML or JSON: convert it with yq -o json")
        if start.startswith(CSV_HEADER):
            raise ValueError("the file is a CSV export, which lacks the exact bytes: export JSON Lines instead")
        is_large = len(first) == MIB  # the parser has a better message for a small file
        if is_large and not re.match(_SEED_START, start):
            raise ValueError("the file is not JSON, JSON Lines, or TOML with topics or schemas")
        return unix_lines(decode_text(b"".join([first, *chunks])))


def _parse_document(text: str) -> Any:
    """Parse a seed in JSON or TOML. Raises ValueError."""
    if re.match(r"\s*\{", text):
        return LENIENT.decode(text)
    return parse_toml(text, _number)


def _is_json_lines(text: str) -> bool:
    """Return whether the first line is a whole JSON object with fields of a record."""
    first = re.match(r"\s*(\{.*)", text)
    try:
        keys = LENIENT.decode(first[1]).keys() if first else set()
    except ValueError:
        return False
    return bool(keys & {"key", "value", "offset"}) and not keys & {"topics", "schemas", "groups"}


def needs_schema(record: NewRecord | Mapping[str, Any]) -> bool:
    """Return whether a seed's record can only be serialized with a schema from the registry."""
    return isinstance(record, Mapping) and any(record.get(f"{part}_schema") not in (None, "none") for part in PARTS)


def refuse_decoded_lines(seed: Seed, path: str) -> None:
    """Raise ValueError if a line of the seed needs a schema. Call it for a cluster without a registry."""
    for name, numbers in seed.line_numbers.items():
        for number, record in zip(numbers, seed.records[name], strict=True):
            if needs_schema(record):
                raise ValueError(f"--seed {path}: line {number} needs a schema, but {DECODED_LINE_ADVICE}")


def parse_seed(content: Any, folder: str = "", subject: str = "the seed", *, has_registry: bool = False) -> Seed:
    """Validate a seed's content. Schema files are relative to `folder`. Raises ValueError or OSError."""
    if isinstance(content, Mapping) and isinstance(by_name := content.get("topics"), Mapping):
        rows = [
            {"name": name, **(row if isinstance(row, Mapping) else {"partitions": row})}
            for name, row in by_name.items()
        ]
        content = {**content, "topics": rows}
    if isinstance(content, Mapping) and isinstance(content.get("groups"), Mapping):
        content = {**content, "groups": group_list(content["groups"])}
    _check(content, {"topics": _List, "schemas": _List, "groups": _List, "allow": _List}, subject)
    schemas = [_schema(number, row, folder) for number, row in enumerate(content.get("schemas", ()), 1)]
    subjects = {name for name, _ in schemas}
    topics: dict[str, NewTopic] = {}
    records: dict[str, list[NewRecord | dict[str, Any]]] = {}
    for number, row in enumerate(content.get("topics", ()), 1):
        _check(row, _TOPIC_KEYS, f"topic {number}", "name")
        if (name := row["name"]) in topics:
            raise ValueError(f"topic {name} is declared twice")
        counts = row.get("partitions", -1), row.get("replication_factor", -1)
        topics[name] = NewTopic(name, *counts, _settings(row.get("config", {})))
        if rows := row.get("records"):
            may_have_subject = has_registry or any(f"{name}-{part}" in subjects for part in PARTS)
            records[name] = [_record(row, index, each, may_have_subject) for index, each in enumerate(rows, 1)]
    groups, allowed = parse_groups(content.get("groups", ())), _allowed(content.get("allow", ()))
    return Seed(list(topics.values()), records, schemas, groups=groups, in_tables=set(topics), allowed=allowed)


def _settings(table: Mapping[str, Any], prefix: str = "") -> dict[str, str]:
    """Return a `config` table as strings. TOML reads `cleanup.policy = "compact"` as a table within a table."""
    settings: dict[str, str] = {}
    for name, value in table.items():
        full_name = f"{prefix}{name}"
        if isinstance(value, Mapping) and value:
            added = _settings(value, f"{full_name}.")
        else:
            added = setting_texts({full_name: value})
        if repeated := settings.keys() & added.keys():
            raise ValueError(f"the setting {min(repeated)} is given twice")
        settings |= added
    return settings


def _allowed(names: Sequence[Any]) -> frozenset[Kind]:
    if not names:
        return frozenset()
    from klamm.findings import IN_SEEDS, parse_kinds

    return parse_kinds(map(str, names), IN_SEEDS)


def parse_groups(rows: Sequence[Any]) -> list[NewGroup]:
    """Validate group declarations, each a string such as "workers:share" or a table. Raises ValueError."""
    groups: dict[str, NewGroup] = {}
    for number, row in enumerate(rows, 1):
        if isinstance(row, str):
            group = parse_group(row)
        else:
            _check(row, _GROUP_KEYS, f"group {number}", "name")
            group = new_group(row["name"], row.get("type"), _settings(row.get("config", {})))
        if group.name in groups:
            raise ValueError(f"group {group.name} is declared twice")
        groups[group.name] = group
    return list(groups.values())


def _check(row: Any, kinds: Mapping[str, Any], what: str, required: str | None = None) -> None:
    if not isinstance(row, Mapping):
        raise ValueError(f"{what} must be a table with the keys {', '.join(kinds)}")
    if required is not None and required not in row:
        raise ValueError(f"{what} needs a {required}")
    for key, value in row.items():
        if key not in kinds:
            hint = "; settings belong into config" if "config" in kinds and "." in str(key) else ""
            raise ValueError(f"{what} has the unknown key {key!r}; the keys are {', '.join(kinds)}{hint}")
        if not isinstance(value, kinds[key]) or (kinds[key] is int and (value is True or value < 1)):
            raise ValueError(f"{key} of {what} must be {_EXPECTED.get(kinds[key], 'a string or a table')}")


def _number(text: str) -> Number:
    """Convert a TOML float to a JSON number, keeping its digits."""
    plain = text.replace("_", "").removeprefix("+")
    return Number("NaN" if "nan" in plain else plain.replace("inf", "Infinity"))


def _record(topic: Mapping[str, Any], number: int, row: Any, may_have_subject: bool) -> NewRecord | dict[str, Any]:
    try:
        # TOML has no null, so a record with only a key is a tombstone.
        line = {"value": None, **row} if isinstance(row, Mapping) else {"value": row}
        for part in PARTS:
            if line.get(part) is not None and f"{part}_schema" in topic:
                line.setdefault(f"{part}_schema", topic[f"{part}_schema"])
        return _from_fields(line, may_have_subject)
    except (ValueError, TypeError) as error:
        raise ValueError(f"record {number} of {topic['name']}: {error}") from None


def _from_fields(fields: dict[str, Any], may_have_subject: bool) -> NewRecord | dict[str, Any]:
    """Validate a record's fields, and serialize them unless that may need a schema. Raises ValueError or TypeError."""
    implied = implied_schema_parts(fields) if may_have_subject else ()
    if implied:  # such a part can contain bytes, as Avro's can
        choices = {f"{part}_schema": "latest" for part in implied}
        chosen = _from_fields(fields | choices, False)
        assert isinstance(chosen, dict)
        return {name: data for name, data in chosen.items() if name not in choices}
    line = from_python(fields)
    if not needs_schema(line):
        record = from_object(line)
        # The write check needs the fingerprints, which a record cannot hold.
        return line if "key_fingerprint" in line or "value_fingerprint" in line else record
    from klamm.schemas.record_values import choice_in

    for part in PARTS:
        choice_in(line, part)
    from_object(line | dict.fromkeys((*PARTS, "key_schema", "value_schema")))
    return line


def _schema(number: int, row: Any, folder: str) -> tuple[str, dict[str, Any] | LoadedSchema]:
    _check(row, _SCHEMA_KEYS, f"schema {number}", "subject")
    if ("schema" in row) == ("file" in row):
        raise ValueError(f"schema {number} needs either a schema or a file")
    kind = (row.get("type") or SCHEMA_TYPES.get(os.path.splitext(row.get("file", ""))[1].lower(), "AVRO")).upper()
    follows_references = "file" in row and not row.get("references") and kind in SCHEMA_TYPES.values()
    if follows_references:
        from klamm.schemas.files.loading import Loader

        included = _included_folders(number, row.get("include", ()), folder)
        return row["subject"], Loader(included, folder or os.curdir).load(kind, os.path.join(folder, row["file"]))
    if "include" in row:
        raise ValueError(f"include of schema {number} has no effect, because it needs a file and excludes references")
    schema = read_text(os.path.join(folder, row["file"]), str(row["file"])) if "file" in row else row["schema"]
    text = schema if isinstance(schema, str) else json.dumps(schema, default=str)
    return row["subject"], {"schemaType": kind, "schema": text, "references": row.get("references", [])}


def _included_folders(number: int, names: Sequence[Any], folder: str) -> list[str]:
    for name in names:
        if not isinstance(name, str | os.PathLike) or not os.path.isdir(os.path.join(folder, name)):
            raise ValueError(f"include of schema {number} must be a list of folders, and {name!r:.200} is none")
    return [os.path.join(folder, name) for name in names]
