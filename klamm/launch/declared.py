"""Reads what is declared for the start: `--topic`, KAFKA_CREATE_TOPICS, and the file of `--seed`."""

from __future__ import annotations

import json
import os
import re
import tomllib
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final

from klamm.control.seeding import Seed
from klamm.control.topics import NewTopic
from klamm.launch.spec import setting_texts
from klamm.schemas.record_json import from_object
from klamm.server.config.environment import CREATE_TOPICS
from klamm.system.text_files import decode_text

if TYPE_CHECKING:
    from klamm.client.producing import NewRecord
    from klamm.launch.spec import ClusterSpec

_FORM: Final = "NAME[:PARTITIONS[:REPLICAS[:CLEANUP_POLICY]]], such as orders:6"
_TOPIC_KEYS: Final = {"name": str, "partitions": int, "replication_factor": int, "config": dict, "records": list}
_SCHEMA_KEYS: Final = {"subject": str, "type": str, "schema": str | dict | list, "file": str, "references": list}
_SCHEMA_TYPES: Final = {".avsc": "AVRO", ".proto": "PROTOBUF", ".json": "JSON"}
_EXPECTED: Final = {str: "a string", int: "a number from 1", dict: "a table", list: "a list"}


def declared(spec: ClusterSpec, environ: Mapping[str, str]) -> Seed:
    """Of several declarations of a topic, `--topic` counts, then the file. Raises ValueError, OSError."""
    seed = Seed() if spec.seed is None else _read_seed(spec.seed)
    if seed.schemas and spec.registry is False and spec.http is False:
        raise ValueError(f"--seed {spec.seed} has schemas, which need --registry")
    text = environ.get(CREATE_TOPICS, "").strip().strip("\"'")
    separator = environ.get(f"{CREATE_TOPICS}_SEPARATOR") or ","
    separator = "\n" if separator == r"$'\n'" else separator  # as the usual compose files write it
    entries = [entry for entry in text.replace(separator, "\n").splitlines() if entry.strip()]
    topics = {topic.name: topic for topic in (parse_topic(entry, CREATE_TOPICS) for entry in entries)}
    topics |= {topic.name: topic for topic in (*seed.topics, *map(parse_topic, spec.topics))}
    return seed._replace(topics=list(topics.values()))


def parse_topic(text: str, source: str = "--topic") -> NewTopic:
    """Raises ValueError."""
    name, *rest = (part.strip() for part in text.split(":"))
    count, factor, policy = (*rest, "", "", "")[:3]
    is_valid = re.fullmatch(r"[\w.-]+", name, re.ASCII) and len(rest) <= 3
    if not is_valid or not all(re.fullmatch("(0*[1-9][0-9]{0,8})?", number) for number in (count, factor)):
        raise ValueError(f"{source} must have the form {_FORM}, not {text!r}")
    return NewTopic(name, int(count or -1), int(factor or -1), {"cleanup.policy": policy.lower()} if policy else {})


def _read_seed(path: str) -> Seed:
    try:
        text = _text_of(path)
        content = json.loads(text) if text.lstrip().startswith("{") else tomllib.loads(text)
        _check(content, {"topics": list, "schemas": list}, "the file")
        topics: dict[str, NewTopic] = {}
        records: dict[str, list[NewRecord]] = {}
        for number, row in enumerate(content.get("topics", ()), 1):
            _check(row, _TOPIC_KEYS, f"topic {number}", "name")
            if (name := row["name"]) in topics:
                raise ValueError(f"topic {name} is declared twice")
            counts = row.get("partitions", -1), row.get("replication_factor", -1)
            topics[name] = NewTopic(name, *counts, setting_texts(row.get("config", {})))
            if rows := row.get("records"):
                records[name] = [_record(name, index, each) for index, each in enumerate(rows, 1)]
        folder = os.path.dirname(path)
        schemas = [_schema(number, row, folder) for number, row in enumerate(content.get("schemas", ()), 1)]
    except (ValueError, RecursionError) as error:
        raise ValueError(f"--seed {path}: {error}") from None
    return Seed(list(topics.values()), records, schemas)


def _text_of(path: str) -> str:
    with open(path, "rb") as file:
        return decode_text(file.read())


def _check(row: Any, kinds: Mapping[str, Any], what: str, required: str | None = None) -> None:
    if not isinstance(row, dict):
        raise ValueError(f"{what} must be a table with the keys {', '.join(kinds)}")
    if required is not None and required not in row:
        raise ValueError(f"{what} needs a {required}")
    for key, value in row.items():
        if key not in kinds:
            raise ValueError(f"{what} has the unknown key {key!r}; the keys are {', '.join(kinds)}")
        if not isinstance(value, kinds[key]) or (kinds[key] is int and (value is True or value < 1)):
            raise ValueError(f"{key} of {what} must be {_EXPECTED.get(kinds[key], 'a string or a table')}")


def _record(topic: str, number: int, row: Any) -> NewRecord:
    try:
        # TOML has no null: a record with only a key is a tombstone.
        return from_object({"value": None, **row} if isinstance(row, dict) else {"value": row})
    except (ValueError, TypeError) as error:
        raise ValueError(f"record {number} of {topic}: {error}") from None


def _schema(number: int, row: Any, folder: str) -> tuple[str, dict[str, Any]]:
    _check(row, _SCHEMA_KEYS, f"schema {number}", "subject")
    if ("schema" in row) == ("file" in row):
        raise ValueError(f"schema {number} needs either a schema or a file")
    schema = _text_of(os.path.join(folder, row["file"])) if "file" in row else row["schema"]
    kind = row.get("type") or _SCHEMA_TYPES.get(os.path.splitext(row.get("file", ""))[1].lower(), "AVRO")
    text = schema if isinstance(schema, str) else json.dumps(schema, default=str)
    return row["subject"], {"schemaType": kind.upper(), "schema": text, "references": row.get("references", [])}
