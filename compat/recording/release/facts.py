"""Flattens a corpus's tables into facts.

A fact is a path, such as ("FetchRequest", "Topics", "Partitions"), and a short description.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Final, TypeAlias

Path: TypeAlias = tuple[str, ...]
Facts: TypeAlias = Mapping[Path, str]
Pairs: TypeAlias = Iterator[tuple[Path, str]]

_FIELD_EXTRAS: Final = ("default", "tag", "taggedVersions", "flexibleVersions", "entityType")
_LOG_TYPES: Final = ("metadata", "coordinator-key", "coordinator-value")


def _words(*words: str | None) -> str:
    return ", ".join(word for word in words if word)


def apis(table: Mapping[str, Any]) -> Pairs:
    for row in table["apis"]:
        versions = f"{row['minVersion']}-{row['latestStableVersion']}" if row["hasValidVersion"] else "no versions"
        unstable = f"{row['maxVersion']} unstable" if row["latestVersionUnstable"] else None
        yield (
            (f"{row['name']} ({row['id']})",),
            _words(versions, unstable, " and ".join(row["listeners"]), "forwarded" if row["forwardable"] else None),
        )


def _fields(owner: Path, fields: Iterable[Mapping[str, Any]], commons: Mapping[str, Any]) -> Pairs:
    for field in fields:
        path = (*owner, field["name"])
        nullable = field.get("nullableVersions")
        extras = [f"{name} {field[name]}" for name in _FIELD_EXTRAS if name in field]
        yield (
            path,
            _words(
                field["type"],
                field["versions"],
                f"null {nullable}" if nullable else None,
                *extras,
                "ignorable" if field.get("ignorable") else None,
            ),
        )
        yield from _fields(path, field.get("fields") or commons.get(field["type"].removeprefix("[]"), ()), commons)


def _messages(is_in_log: bool) -> Callable[[Mapping[str, Any]], Pairs]:
    def facts(table: Mapping[str, Any]) -> Pairs:
        for row in table["messages"]:
            if (row["type"] in _LOG_TYPES) is is_in_log:
                commons = {struct["name"]: struct["fields"] for struct in row.get("commonStructs", ())}
                kind = f"type {row['apiKey']}" if is_in_log and "apiKey" in row else None
                flexible = row["flexibleVersions"]
                versions = f"versions {row['validVersions']}"
                yield (row["name"],), _words(kind, versions, f"flexible {flexible}" if flexible != "none" else None)
                yield from _fields((row["name"],), row["fields"], commons)

    return facts


def errors(table: Iterable[Mapping[str, Any]]) -> Pairs:
    for row in table:
        yield (row["name"],), _words(str(row["code"]), row["exception"], "retriable" if row["retriable"] else None)


def levels(table: Mapping[str, Any]) -> Pairs:
    for row in table["metadataVersions"]:
        yield (
            ("metadata.version", row["version"]),
            _words(
                str(row["featureLevel"]),
                None if row["isProduction"] else "for tests only",
                "changes records" if row["didMetadataChange"] else None,
            ),
        )
    for feature in table["features"]:
        name = feature["name"]
        yield (name,), f"{feature['supportedMin']}-{feature['supportedMax']}"
        for since, level in steps(feature["defaultLevelByMetadataVersion"]):
            yield (name, f"default {level}"), f"from {since}"
        for level in feature["levels"]:
            if level["dependencies"]:
                yield (name, f"needs of {level['level']}"), str(level["dependencies"])


def steps(by_version: Mapping[str, int]) -> Iterator[tuple[str, int]]:
    """Where the default level of a feature changes: metadata.version, and the level from there on."""
    last = 0
    for version, level in by_version.items():
        if level != last:
            yield version, level
        last = level


def settings(table: Mapping[str, Any], kinds: Path = ()) -> Pairs:
    for kind, rows in table.items():
        if isinstance(rows, dict):
            yield from settings(rows, (*kinds, kind))
        elif kind != "allDynamicBrokerConfigs":
            for row in rows:
                yield (
                    (*kinds, kind, row["name"]),
                    _words(
                        row["type"],
                        "required" if row["required"] else f"default {row['default_string'] or repr(row['default'])}",
                        row.get("validValues"),
                        row.get("dynamicUpdateMode"),
                        "internal" if row.get("internal") else None,
                        row["importance"],
                    ),
                )


def limits(rows: Iterable[Mapping[str, Any]]) -> Pairs:
    for row in rows:
        yield (row["name"], str(row["version"]), row["case"]), "accepted" if row["accepted"] else row["error"]


TABLES: Final[tuple[tuple[str, str, Callable[[Any], Pairs]], ...]] = (
    ("APIs", "apikeys.json.gz", apis),
    ("Requests, responses and other messages", "schemas.json.gz", _messages(is_in_log=False)),
    ("Log records", "schemas.json.gz", _messages(is_in_log=True)),
    ("Errors", "errors.json", errors),
    ("Feature levels", "features.json", levels),
    ("Settings", "configs.json", settings),
    ("Limits of readers", "limits.jsonl", limits),
)
"""Title, file and reader of each table."""
