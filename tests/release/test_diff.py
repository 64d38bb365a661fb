"""The page of differences between two releases, from small corpora and jars."""

from __future__ import annotations

import struct
from pathlib import Path
from zipfile import ZipFile

import pytest

from compat.recording.release import diff, record, texts
from compat.recording.release.corpus import ReleaseError
from tests.release.corpora import store, tables


def page(old: Path, new: Path) -> str:
    return "".join(diff.tables(old, new))


def test_equal_releases_have_no_difference(tmp_path: Path) -> None:
    old, new = (store(tmp_path / name, tables("4.3.1")) for name in ("old", "new"))
    assert page(old, new).count("No difference.") == page(old, new).count("## ") == 7


def test_each_table_shows_what_is_new_changed_or_gone(tmp_path: Path) -> None:
    new = tables("4.4.0")
    message = new["schemas.json.gz"]["messages"][0]
    message["validVersions"] = "0-3"
    message["fields"][1]["fields"].append(
        {"name": "ErrorMessage", "type": "string", "versions": "3+", "nullableVersions": "3+", "default": "null"}
    )
    record_row = {"name": "NewRecord", "type": "metadata", "apiKey": 29, "validVersions": "0", "flexibleVersions": "0+"}
    new["schemas.json.gz"]["messages"].append(
        record_row | {"fields": [{"name": "NodeId", "type": "int32", "versions": "0+"}]}
    )
    new["apikeys.json.gz"]["apis"][0]["latestStableVersion"] = 3
    new["errors.json"].append(new["errors.json"][0] | {"name": "NEW", "code": 1, "retriable": True})
    new["features.json"]["features"][0]["supportedMax"] = 2
    new["configs.json"]["broker"][0] |= {"default": 6, "default_string": "6"}
    limit = '{"name": "FetchRequest", "version": 4, "case": "many", "accepted": %s, "error": "too many"}'
    shown = page(
        store(tmp_path / "old", tables("4.3.1"), limit % "true"), store(tmp_path / "new", new, limit % "false")
    )
    for row in (
        "| DeleteGroups (42) | 0-2, broker | 0-3, broker |",
        "| DeleteGroupsResponse | versions 0-2, flexible 2+ | versions 0-3, flexible 2+ |",
        "| DeleteGroupsResponse.Results.ErrorMessage | - | string, 3+, null 3+, default null |",
        "| NewRecord | - | type 29, versions 0, flexible 0+: NodeId |",
        "| NEW | - | 1, retriable |",
        "| share.version | 0-1 | 0-2 |",
        "| broker.group.max.size | INT, default 5, [1,...], MEDIUM | INT, default 6, [1,...], MEDIUM |",
        "| FetchRequest.4.many | accepted | too many |",
    ):
        assert row in shown
    assert "NewRecord.NodeId" not in shown
    assert "| NEW | 1, retriable | - |" in page(tmp_path / "new", tmp_path / "old")


def java_class(*strings: str) -> bytes:
    """The beginning of a class file: a constant pool with these strings, a long and an int."""
    pool = b"\x05" + bytes(8) + b"\x03" + bytes(4)
    for index, text in enumerate(strings):
        data = text.encode()
        pool += struct.pack(">BH", 1, len(data)) + data + struct.pack(">BH", 8, 4 + 2 * index)
    return b"\xca\xfe\xba\xbe" + bytes(4) + struct.pack(">H", 4 + 2 * len(strings)) + pool


def test_sentences_of_classes(tmp_path: Path) -> None:
    jar = tmp_path / "kafka-clients-4.4.0.jar"
    said = ("Topic \x01 is not there", "log.dirs", "SELECT", "Topic \x01 is\n  not there")
    with ZipFile(jar, "w") as archive:
        archive.writestr("org/apache/kafka/clients/Some$Inner.class", java_class(*said))
        archive.writestr("org/apache/kafka/common/message/FetchRequestData.class", java_class("Another text of three"))
        archive.writestr("org/apache/kafka/shaded/Other.class", java_class("A text of another project"))
        archive.writestr("notes.txt", "This is not a class")
    assert texts.sentences([jar]) == {"Topic {} is not there": ("kafka-clients", "Some")}


def test_a_corpus_of_another_release_is_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KLAMM_CACHE", str(tmp_path))
    store(record.recorded("4.5.0"), tables("4.4.1"))
    with pytest.raises(ReleaseError, match=r"has the corpus of Kafka 4\.4\.1; record 4\.5\.0 again"):
        diff.run("4.5.0")


def test_a_release_must_be_recorded_first(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KLAMM_CACHE", str(tmp_path))
    with pytest.raises(ReleaseError, match=r"has no schemas\.json\.gz; record the release first"):
        diff.run("4.5.0")
