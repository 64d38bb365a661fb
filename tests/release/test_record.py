"""Tests the parts of recording a release that need no Java, and their error handling."""

from __future__ import annotations

import gzip
import json
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from compat.harness import kafka_jars
from compat.recording.release import corpus, record
from compat.recording.release.corpus import ReleaseError


@pytest.fixture
def poms(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A folder of poms with one release, and an empty cache."""
    folder = tmp_path / "pom"
    folder.mkdir()
    (folder / "kafka-4.9.0.xml").write_text("<version>4.9.0</version>")
    monkeypatch.setattr(kafka_jars, "POMS", folder)
    monkeypatch.setattr(record, "POMS", folder)
    monkeypatch.setenv("KLAMM_CACHE", str(tmp_path / "cache"))
    return folder


def maven(folder: Path, monkeypatch: pytest.MonkeyPatch, says: str) -> None:
    """A Maven that fails."""
    program = folder / "mvn"
    program.write_text(f"#!/bin/sh\nprintf '%s\\n' {shlex.quote(says)}\nexit 1\n")
    program.chmod(0o755)
    monkeypatch.setenv("PATH", str(folder))


@pytest.mark.parametrize("version", ["", "4.4", "4.4.0-rc1", "latest", "../4.4.0", "v4.4.0"])
def test_what_is_no_version(version: str) -> None:
    with pytest.raises(ReleaseError, match="is not the version of a release; expected one like"):
        record.run(version)


@pytest.mark.parametrize(
    ("says", "hint"),
    [
        ("[ERROR] Could not find artifact org.apache.kafka:kafka_2.13:jar:4.10.0", "is it released, and with this"),
        ("[ERROR] Could not transfer artifact: Connection refused", "is there a connection to a Maven repository"),
    ],
)
@pytest.mark.posix("needs a shell of POSIX")
def test_jars_that_cannot_be_fetched(
    poms: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, says: str, hint: str
) -> None:
    maven(tmp_path, monkeypatch, says)
    with pytest.raises(ReleaseError, match=hint) as caught:
        record.jars("4.10.0")
    assert says.removeprefix("[ERROR] ") in str(caught.value)
    assert record.versions() == ["4.9.0"], "the pom of an unknown release stays"


def test_a_missing_maven_is_named(poms: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", "")
    with pytest.raises(kafka_jars.MissingTool, match="mvn is not installed"):
        record.jars("4.10.0")
    assert record.versions() == ["4.9.0"]


def test_releases_are_in_the_order_of_their_numbers(poms: Path) -> None:
    for version in ("4.10.0", "4.9.12", "4.9.2"):
        (poms / f"kafka-{version}.xml").touch()
    assert record.versions() == ["4.9.0", "4.9.2", "4.9.12", "4.10.0"]


def test_equal_contents_keep_their_bytes(tmp_path: Path) -> None:
    here, fresh = tmp_path / "here", tmp_path / "fresh"
    here.mkdir()
    (here / "framed.jsonl.gz").write_bytes(gzip.compress(b"same", 1, mtime=7))
    corpus.store(fresh, "framed.jsonl.gz", b"same", like=here)
    corpus.store(fresh, "odd.jsonl", b"new", like=here)
    assert (fresh / "framed.jsonl.gz").read_bytes() == (here / "framed.jsonl.gz").read_bytes()
    assert corpus.differing(fresh, here) == ["odd.jsonl"]


def test_compressed_batches_count_by_what_is_in_them() -> None:
    def line(compression: str, hex_: str, crc: int, payload: str = "aa") -> bytes:
        batch = {"crc": crc, "size": len(hex_), "payload_hex": payload}
        return json.dumps({"case": "plain/one", "compression": compression, "batches": [batch], "hex": hex_}).encode()

    name = "batches.jsonl.gz"
    assert corpus.is_same(name, line("zstd", "00", 1), line("zstd", "0011", 2))
    assert not corpus.is_same(name, line("zstd", "00", 1), line("zstd", "0011", 2, "bb"))
    assert not corpus.is_same(name, line("none", "00", 1), line("none", "0011", 2))
    assert not corpus.is_same(name, line("zstd", "00", 1), line("zstd", "00", 1) + b"\n" + line("zstd", "00", 1))


def test_the_command_reports_errors_without_a_traceback() -> None:
    done = subprocess.run(
        [sys.executable, "-m", "compat.recording.release", "4.4", "record"],
        cwd=kafka_jars.ROOT, capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert done.returncode == 2
    assert done.stderr.startswith("compat.recording.release record: '4.4' is not the version of a release")


def test_a_folder_with_other_files_is_not_replaced(tmp_path: Path) -> None:
    (tmp_path / "errors.json").write_text("{}")
    (tmp_path / "notes.txt").write_text("mine")
    with pytest.raises(ReleaseError, match=r"has more than a corpus: notes\.txt$"):
        record.run("4.9.0", tmp_path)
