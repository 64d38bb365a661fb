"""Reads and writes a corpus: the data recorded from one Kafka release, in the layout of tests/data
(tests/data/README.md).

Tables are stored with one row per line, and binary data is compressed.
"""

from __future__ import annotations

import gzip
import json
from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, Final

from compat.harness.kafka_jars import ROOT

TESTS_DATA: Final = ROOT / "tests" / "data"

# The facts of a level that tests compare with klamm.
_LEVEL_COLUMNS: Final = (
    "featureLevel", "version", "isProduction", "didMetadataChange", "fetchRequestVersion", "isElrSupported",
    "isCordonedLogDirsSupported", "partitionRecordVersion", "partitionChangeRecordVersion",
    "registerBrokerRecordVersion", "registerControllerRecordVersion",
)  # fmt: skip


class ReleaseError(RuntimeError):
    """A step cannot be done; the message names the cause and the way out."""


def contents(path: Path) -> bytes:
    """A file without its compression. Raises FileNotFoundError."""
    data = path.read_bytes()
    return gzip.decompress(data) if path.suffix == ".gz" else data


def read_table(folder: Path, name: str) -> Any:
    """A table of a corpus, such as "errors.json"; a list of a file with lines. Raises ReleaseError."""
    try:
        data = contents(folder / name)
        return [json.loads(line) for line in data.splitlines()] if ".jsonl" in name else json.loads(data)
    except FileNotFoundError:
        raise ReleaseError(f"{folder} has no {name}; record the release first") from None


def version_of(folder: Path) -> str:
    """The release that a corpus was recorded from. Raises ReleaseError."""
    version: str = read_table(folder, "schemas.json.gz")["kafka_version"]
    return version


def _rows(rows: Iterable[Any], indent: str = "") -> str:
    return ",\n".join(indent + json.dumps(row) for row in rows)


def _errors(rows: list[dict[str, Any]]) -> str:
    return f"[\n{_rows(rows)}\n]\n"


def _features(table: Mapping[str, Any]) -> str:
    levels = ({name: row[name] for name in _LEVEL_COLUMNS} for row in table["metadataVersions"])
    return f'{{"metadataVersions": [\n{_rows(levels)}\n],\n"features": [\n{_rows(table["features"])}\n]}}\n'


def _configs(table: Mapping[str, Any]) -> str:
    def one(name: str, value: Any) -> str:
        if isinstance(value, dict):
            return f' "{name}": {{\n' + ",\n".join(one(k, v) for k, v in value.items()) + "\n }"
        return f' "{name}": [\n{_rows(value, "  ")}\n ]'

    return "{\n" + ",\n".join(one(name, value) for name, value in table.items()) + "\n}\n"


_SMALLER: Final[Mapping[str, Callable[[Any], str]]] = {
    "errors.json": _errors,
    "features.json": _features,
    "configs.json": _configs,
}
_PLAIN: Final = ("odd.jsonl", "limits.jsonl")


def small_form(written: Path) -> Iterator[tuple[str, bytes]]:
    """Each file that the Java programs wrote, with its name and contents in tests/data."""
    for path in sorted(written.rglob("*.json*")):
        name = path.relative_to(written).as_posix()
        data = path.read_bytes()
        if name in _SMALLER:
            yield name, _SMALLER[name](json.loads(data)).encode()
        else:
            yield name if name in _PLAIN else f"{name}.gz", data


def store(folder: Path, name: str, data: bytes, like: Path | None = None) -> None:
    """Write a file of a corpus. If `like` has the same contents, its bytes are taken: compressors differ."""
    path = folder / name
    path.parent.mkdir(parents=True, exist_ok=True)
    if like is not None and (like / name).exists() and is_same(name, contents(like / name), data):
        path.write_bytes((like / name).read_bytes())
    else:
        path.write_bytes(gzip.compress(data, 9, mtime=0) if path.suffix == ".gz" else data)


def names(folder: Path) -> set[str]:
    """The files of the corpus in a folder, without others that lie there (tests/data has more)."""
    found = {path.relative_to(folder).as_posix() for path in folder.glob("vectors/*.jsonl.gz")}
    tables = ("schemas.json.gz", "apikeys.json.gz", "framed.jsonl.gz", "batches.jsonl.gz", *_SMALLER, *_PLAIN)
    return found | {name for name in tables if (folder / name).exists()}


def differing(one: Path, other: Path) -> list[str]:
    """The names of the files that two corpora do not have in common, or with other contents."""
    shared = names(one) & names(other)
    return sorted(
        (names(one) ^ names(other))
        | {name for name in shared if not is_same(name, contents(one / name), contents(other / name))}
    )


def is_same(name: str, one: bytes, other: bytes) -> bool:
    """Whether two files have the same contents. Compressed record batches are compared after decompression."""
    if one == other or name != "batches.jsonl.gz":
        return one == other
    first, second = one.splitlines(), other.splitlines()
    return len(first) == len(second) and all(
        a == b or _without_compressed_bytes(a) == _without_compressed_bytes(b)
        for a, b in zip(first, second, strict=True)
    )


def _without_compressed_bytes(line: bytes) -> dict[str, Any]:
    row: dict[str, Any] = json.loads(line)
    if row["compression"] != "none" or row["case"].endswith("-stream-damaged"):
        del row["hex"]
        row["batches"] = [{k: v for k, v in b.items() if k not in ("size", "crc")} for b in row.get("batches", ())]
    return row
