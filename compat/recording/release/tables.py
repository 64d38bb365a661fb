"""Writes the tables of APIs, errors and feature levels of a release into klamm.

What klamm advertises stays as it is: versions of served APIs (`Api.high`) and supported levels are raised by hand, once
klamm serves them. Nothing is removed.
"""

from __future__ import annotations

import ast
import json
import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from compat.recording.release.facts import steps
from compat.recording.release.source import Source, assign, value_of, values_of
from klamm.metadata.features import VersionRange

Rows = Sequence[Mapping[str, Any]]
_LISTENERS: Final = ("broker", "controller")


def write_apis(root: Path, rows: Rows) -> Iterator[Path | str]:
    """Bring klamm/kproto/apis.py to the API keys of a release; gives the file if it changed, and what is left to do."""
    source = Source(root / "klamm/kproto/apis.py")
    served = set(re.findall(r"apis\.(\w+): ", (root / "klamm/server/network/api_table.py").read_text()))
    assert served, "the rows of api_table.py have a new form"
    table = value_of(source, "_ROWS")
    assert isinstance(table, ast.Tuple)
    calls = {ast.unparse(call.args[0]): call for call in table.elts if isinstance(call, ast.Call)}
    last_row, last_constant = table.lineno, source.top("PRODUCE").lineno - 1
    for row in (row for row in rows if row["hasValidVersion"]):
        name, call = row["enum"], calls.get(row["enum"])
        line = f"    {_api_row(row)},"
        if call is None:
            source.insert(last_constant + 1, [f"{name}: Final = {row['id']}"])
            source.insert(last_row + 1, [line])
            yield f"decide whether klamm serves {row['name']}: a row in klamm/server/network/api_table.py"
            continue
        last_row, last_constant = call.end_lineno or call.lineno, source.top(name).lineno
        if ast.unparse(call) == ast.unparse(ast.parse(line.strip(" ,"))):
            continue
        if name in served:
            versions = f"{row['minVersion']}-{row['latestStableVersion']}"
            yield f"serve {row['name']} {versions}, and then set these versions in klamm/kproto/apis.py"
        else:
            source.replace(call, [line])
    if source.save():
        yield source.path


def _api_row(row: Mapping[str, Any]) -> str:
    headers = row["requestHeaderVersion"]
    flexible = next((version for version, header in headers.items() if header == 2), -1)
    listeners = " | ".join(name.upper() for name in _LISTENERS if name in row["listeners"])
    versions = f"{row['minVersion']}, {row['latestStableVersion']}, {flexible}"
    return f'Api({row["enum"]}, "{row["name"]}", {versions}, {listeners}, {row["forwardable"]})'


def write_errors(root: Path, rows: Rows) -> Iterator[Path | str]:
    """Add the new codes to klamm/kproto/errors.py. Their messages are added by hand."""
    source = Source(root / "klamm/kproto/errors.py")
    known = values_of(source)
    last = source.top("UNKNOWN_SERVER_ERROR").lineno
    for row in rows:
        if row["name"] in known:
            last = source.top(row["name"]).lineno
        else:
            source.insert(last + 1, [f"{row['name']}: Final = {row['code']}"])
        if known["_MESSAGES"].get(row["code"]) != row["message"]:
            yield f"set {row['name']} in _MESSAGES of klamm/kproto/errors.py to {row['message']!r}"
    retriable = sorted(row["code"] for row in rows if row["retriable"])
    if known["_RETRIABLE"] != frozenset(retriable):
        assign(source, "_RETRIABLE", f"frozenset(({', '.join(map(str, retriable))},))")
    if source.save():
        yield source.path


def write_levels(root: Path, table: Mapping[str, Any]) -> Iterator[Path | str]:
    """Bring the tables of klamm/metadata/features.py to those of a release."""
    source = Source(root / "klamm/metadata/features.py")
    known = values_of(source, VersionRange=VersionRange)
    constants = {value: name for name, value in known.items() if isinstance(value, str) and name.isupper()}

    def literal(value: object) -> str:
        """Longer dicts have a row for each item; names of features are constants."""
        if isinstance(value, dict):
            items = ", ".join(f"{literal(k)}: {literal(v)}" for k, v in value.items())
            return f"{{{items}{',' if len(value) > 1 else ''}}}"
        if isinstance(value, tuple):
            return f"({', '.join(map(literal, value))}{',' if len(value) == 1 else ''})"
        return constants.get(value, json.dumps(value)) if isinstance(value, str) else repr(value)

    rows = [row for row in table["metadataVersions"] if row["isProduction"]]
    levels = {row["version"]: row["featureLevel"] for row in rows}
    changing = tuple(row["featureLevel"] for row in rows if row["didMetadataChange"])
    defaults = {
        feature["name"]: tuple(
            (levels[since], level)
            for since, level in steps(feature["defaultLevelByMetadataVersion"])
            if since in levels
        )
        for feature in sorted(table["features"], key=lambda feature: str(feature["name"]))
        if feature["name"] != "kraft.version"  # it depends on the voters
    }
    facts: dict[str, Any] = {
        "VERSION_NAMES": {level: version for version, level in levels.items()},
        "_DEFAULTS": {name: since for name, since in defaults.items() if since},
        "DEPENDENCIES": {
            (feature["name"], level["level"]): level["dependencies"]
            for feature in table["features"]
            for level in feature["levels"]
            if level["dependencies"]
        },
    }
    for name, value in facts.items():
        if known[name] != value:
            assign(source, name, literal(value))
    if known["_CHANGES_RECORDS"] != frozenset(changing):
        assign(source, "_CHANGES_RECORDS", f"frozenset({changing!r})")
    yield from _unsupported(known, max(levels.values()), table["features"])
    if source.save():
        yield source.path


def _unsupported(known: Mapping[str, Any], newest: int, features: Rows) -> Iterator[str]:
    """The levels that Kafka supports and klamm does not promise yet."""
    place = "klamm/metadata/features.py"
    if known["METADATA_VERSION_LATEST"] != newest:
        yield f"support metadata.version {newest}, and then raise METADATA_VERSION_LATEST in {place}"
    for feature in features:
        name, levels = feature["name"], (feature["supportedMin"], feature["supportedMax"])
        if known["SUPPORTED"].get(name) != levels:
            yield f"support {name} {levels[0]}-{levels[1]}, and then set these levels in SUPPORTED of {place}"


def write_version(root: Path, version: str) -> Iterator[Path | str]:
    """Name the release in klamm/kproto/release.py."""
    source = Source(root / "klamm/kproto/release.py")
    if values_of(source)["KAFKA_VERSION"] != version:
        assign(source, "KAFKA_VERSION", f'"{version}"')
    if source.save():
        yield source.path
