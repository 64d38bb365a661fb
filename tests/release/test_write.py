"""Writing the facts of a release into a copy of klamm's sources."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest

from compat.harness.kafka_jars import ROOT
from compat.recording.release import corpus, record, write
from compat.recording.release.corpus import TESTS_DATA, ReleaseError
from klamm.server.config.definitions import definitions
from klamm.server.config.keys import ConfigKey, at_least, between
from tests.release.corpora import store, tables

COPIED = (
    "pyproject.toml", "klamm/kproto", "klamm/metadata/features.py", "klamm/server/config/tables",
    "klamm/server/config/manual", "klamm/server/network/api_table.py",
)  # fmt: skip
Change = Callable[[dict[str, Any]], None]


@pytest.fixture
def tree(tmp_path: Path) -> Path:
    """A copy of the files that a release is written to."""
    for name in COPIED:
        there = tmp_path / "tree" / name
        there.parent.mkdir(parents=True, exist_ok=True)
        if (ROOT / name).is_dir():
            shutil.copytree(ROOT / name, there, ignore=shutil.ignore_patterns("__pycache__", "*.so"))
        else:
            shutil.copy(ROOT / name, there)
    return tmp_path / "tree"


def present(*names: str) -> dict[str, Any]:
    return {name: corpus.read_table(TESTS_DATA, name) for name in names}


def files(folder: Path) -> dict[str, bytes]:
    return {path.relative_to(folder).as_posix(): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def test_the_present_release_changes_nothing(tree: Path) -> None:
    for name in corpus.names(TESTS_DATA):
        corpus.store(tree / "tests/data", name, corpus.contents(TESTS_DATA / name), like=TESTS_DATA)
    before = files(tree)
    assert write.write(tree, TESTS_DATA) == []
    assert files(tree) == before


@pytest.fixture
def written(tree: Path, tmp_path: Path) -> Callable[[Change], tuple[list[str], Callable[[str], str]]]:
    """Write a changed corpus; gives what is left by hand, and a function that reads a file of the tree."""

    def change_and_write(change: Change) -> tuple[list[str], Callable[[str], str]]:
        content = present("schemas.json.gz", "apikeys.json.gz", "errors.json", "features.json", "configs.json")
        change(content)
        left = write.write(tree, store(tmp_path / "corpus", content))
        return left, lambda name: (tree / "klamm" / name).read_text()

    return change_and_write


def row(rows: list[dict[str, Any]], name: str) -> dict[str, Any]:
    return next(row for row in rows if row["name"] == name)


@pytest.mark.soak("rewrites and checks a copy of the source tree")
def test_changed_fields_keep_what_was_written_by_hand(written: Any) -> None:
    def change(content: dict[str, Any]) -> None:
        message = row(content["schemas.json.gz"]["messages"], "TxnOffsetCommitRequest")
        message["validVersions"] = "0-7"
        row(message["fields"], "GenerationIdOrMemberEpoch")["ignorable"] = True
        row(message["fields"], "MemberId")["name"] = "MemberName"
        topics = row(message["fields"], "Topics")["fields"]
        topics.insert(1, {"name": "Reason", "type": "string", "versions": "7+", "nullableVersions": "7+"})

    left, read = written(change)
    text = read("kproto/messages/txn_offset_commit.py")
    assert left == []
    for line in (
        'class TxnOffsetCommitRequest(Message, key=28, versions="0-7", flexible="3+"):',
        '_member_epoch: int32 = v("3+", default=-1, ignorable=True, formerly={"generation_id": "3-5"})',
        '    member_name: string = v("3+", default="", formerly={"member_id": "3-6"})',
        '        reason: string | None = v("7+", default="")',
        '    """Offsets that take effect when the transaction commits. The request goes to the group\'s coordinator.',
        'class TxnOffsetCommitResponse(Message, key=28, versions="0-6", flexible="3+"):',
    ):
        assert f"{line}\n" in text
    assert text.index("        name: string") < text.index("        reason: string") < text.index("        topic_id")


@pytest.mark.soak("rewrites and checks a copy of the source tree")
def test_renamed_fields_keep_all_their_former_names(written: Any) -> None:
    def change(content: dict[str, Any]) -> None:
        messages = content["schemas.json.gz"]["messages"]
        row(row(messages, "TxnOffsetCommitRequest")["fields"], "GenerationIdOrMemberEpoch")["name"] = "Epoch"
        message = row(messages, "FetchRequest")
        message["validVersions"] = "4-19"
        row(message["fields"], "ClusterId")["name"] = "Cluster"
        row(row(message["fields"], "Topics")["fields"], "Topic")["name"] = "TopicName"
        narrow = row(message["fields"], "MaxBytes")
        message["fields"].insert(1, {**narrow, "type": "int64", "versions": "19+"})
        narrow |= {"name": "MaxBytesLegacy", "versions": "3-18"}

    _, read = written(change)
    assert 'formerly={"generation_id": "3-5", "generation_id_or_member_epoch": "3-6"}' in read(
        "kproto/messages/txn_offset_commit.py"
    )
    names = re.findall(r"(\w+): [^:]*formerly=(\{.*\})", read("kproto/messages/fetch.py"))
    assert names == [
        ("cluster", '{"cluster_id": "12-18"}'),
        ("max_bytes_legacy", '{"max_bytes": "4-18"}'),
        ("topic_name", '{"topic": "4-12"}'),
    ]


@pytest.mark.soak("rewrites and checks a copy of the source tree")
def test_shared_structs_are_declared_before_their_use(written: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    def change(content: dict[str, Any]) -> None:
        message = row(content["schemas.json.gz"]["messages"], "StreamsGroupHeartbeatRequest")
        structs = message["commonStructs"]
        row(structs, "TaskIds")["fields"].append({"name": "Owner", "type": "TaskOwner", "versions": "1+"})
        structs.append({"name": "TaskOwner", "fields": [{"name": "Id", "type": "uuid", "versions": "1+"}]})
        topology = row(message["fields"], "Topology")
        inner = {"name": "Count", "type": "int32", "versions": "1+"}
        topology["fields"].append({"name": "Sizes", "type": "[]Size", "versions": "1+", "fields": [inner]})

    _, read = written(change)
    text = read("kproto/messages/streams_group_heartbeat.py")
    assert "class TaskOwner(Struct):\n    id: uuid\n\n\nclass TaskIds(Struct):\n" in text
    assert '    owner: TaskOwner = v("1+", default=MISSING)\n' in text
    assert '        sizes: list[Size] = v("1+", default=[])\n' in text
    assert "\n        class Size(Struct):\n            count: int32\n" in text
    module = ModuleType("written_messages")
    monkeypatch.setitem(sys.modules, module.__name__, module)
    exec(text, vars(module))


@pytest.mark.soak("rewrites and checks a copy of the source tree")
def test_a_new_api_is_known_and_not_served(written: Any) -> None:
    def change(content: dict[str, Any]) -> None:
        api = row(content["apikeys.json.gz"]["apis"], "UnregisterController")
        content["apikeys.json.gz"]["apis"].append(api | {"id": 95, "name": "CountNodes", "enum": "COUNT_NODES"})
        node = {"name": "Node", "versions": "0+", "fields": [{"name": "NodeId", "type": "int32", "versions": "0+"}]}
        for kind in ("Request", "Response"):
            content["schemas.json.gz"]["messages"].append({
                "name": f"CountNodes{kind}", "type": kind.lower(), "module": "kafka-clients", "apiKey": 95,
                "validVersions": "0", "flexibleVersions": "0+", "commonStructs": [node],
                "fields": [{"name": "Nodes", "type": "[]Node", "versions": "0+"}],
            })  # fmt: skip

    left, read = written(change)
    assert left == [
        "decide whether klamm serves CountNodes: a row in klamm/server/network/api_table.py",
        "describe CountNodesRequest and CountNodesResponse in count_nodes.py",
    ]
    assert (
        read("kproto/messages/count_nodes.py")
        == '''"""CountNodes (API 95)."""

from __future__ import annotations

from klamm.kproto.schema import Message, Struct, int32


class Node(Struct):
    node_id: int32


class CountNodesRequest(Message, key=95, versions="0", flexible="0+"):
    nodes: list[Node]


class CountNodesResponse(Message, key=95, versions="0", flexible="0+"):
    nodes: list[Node]
'''
    )
    assert '    "CountNodes": "messages.count_nodes",\n    "CreateAcls"' in read("kproto/catalog.py")
    assert "COUNT_NODES: Final = 95\n\n_ROWS" in read("kproto/apis.py")
    assert '    Api(COUNT_NODES, "CountNodes", 0, 0, 0, BROKER | CONTROLLER, True),\n)' in read("kproto/apis.py")


def test_versions_of_a_served_api_are_left_to_people(written: Any) -> None:
    def change(content: dict[str, Any]) -> None:
        for name in ("Heartbeat", "CreateDelegationToken"):
            row(content["apikeys.json.gz"]["apis"], name)["latestStableVersion"] = 9

    left, read = written(change)
    assert left == [
        "serve Heartbeat 0-9, and then set these versions in klamm/kproto/apis.py",
        "serve CreateDelegationToken 1-9, and then set these versions in klamm/kproto/apis.py",
    ]
    assert 'Api(HEARTBEAT, "Heartbeat", 0, 4, 4, BROKER, False)' in read("kproto/apis.py")


@pytest.mark.soak("rewrites and checks a copy of the source tree")
def test_records_errors_and_levels(written: Any) -> None:
    def change(content: dict[str, Any]) -> None:
        messages = content["schemas.json.gz"]["messages"]
        messages.append(row(messages, "UnregisterControllerRecord") | {"name": "PauseRecord", "apiKey": 30})
        content["errors.json"].append(
            content["errors.json"][-1] | {"name": "PAUSED", "code": 137, "retriable": True, "message": "Paused."}
        )
        levels = content["features.json"]
        levels["metadataVersions"][-1] |= {"isProduction": True, "didMetadataChange": True}
        row(levels["features"], "streams.version")["defaultLevelByMetadataVersion"]["4.5-IV0"] = 2

    left, read = written(change)
    assert left == [
        "set PAUSED in _MESSAGES of klamm/kproto/errors.py to 'Paused.'",
        "support metadata.version 34, and then raise METADATA_VERSION_LATEST in klamm/metadata/features.py",
        "describe PauseRecord in metadata_records.py",
    ]
    assert read("kproto/formats/metadata_records.py").endswith(
        'class PauseRecord(Message, key=30, versions="0", flexible="0+"):\n    controller_id: int32\n'
    )
    assert "CONTROLLER_ID_NOT_REGISTERED: Final = 136\nPAUSED: Final = 137\n" in read("kproto/errors.py")
    assert "        137,\n" in read("kproto/errors.py")
    features = read("metadata/features.py")
    assert '    33: "4.4-IV2",\n    34: "4.5-IV0",\n}' in features
    assert "    STREAMS_VERSION: ((29, 1), (34, 2)),\n" in features
    assert "32, 33, 34))" in features
    assert "METADATA_VERSION_LATEST = 33\n" in features


@pytest.mark.soak("rewrites and checks a copy of the source tree")
def test_settings(written: Any) -> None:
    def change(content: dict[str, Any]) -> None:
        topics = content["configs.json"]["topic"]
        row(topics, "segment.bytes")["default"] = 2_000_000
        row(topics, "segment.ms")["validValues"] = "[5,...,700000]"
        topics.append(
            row(topics, "retention.ms") | {"name": "retention.of.keys.ms", "default": 7, "brokerSynonyms": []}
        )
        topics.append(row(topics, "retention.ms") | {"name": "new.rule", "validValues": "", "validator": "Odd"})

    left, read = written(change)
    assert left == [
        "check the values of new.rule as Kafka does (Odd), in klamm/server/config/keys.py",
        "add to klamm/server/config/manual/resources.py: retention.of.keys.ms, new.rule",
    ]
    names: dict[str, Any] = {}
    exec(read("server/config/tables/topic.py"), names)
    keys = {key.name: key for key in names["TOPIC_KEYS"]}
    before = definitions("topic")
    assert keys["segment.bytes"] == before["segment.bytes"]._replace(default=2_000_000)
    assert keys["segment.ms"] == before["segment.ms"]._replace(valid=between(5, 700_000))
    assert keys["retention.of.keys.ms"] == ConfigKey("retention.of.keys.ms", "LONG", 7, at_least(-1), "MEDIUM")
    assert keys["new.rule"].valid is None
    order = list(keys)
    assert order.index("retention.of.keys.ms") == order.index("retention.ms") + 1
    assert len(keys) == len(before) + 2


@pytest.mark.soak("rewrites and checks a copy of the source tree")
def test_the_release_is_named_and_its_corpus_kept(written: Any, tree: Path) -> None:
    corpus.store(tree / "tests/data", "vectors/GoneRequest.jsonl.gz", b"{}")
    _, read = written(lambda content: content["schemas.json.gz"].update(kafka_version="4.5.0"))
    assert 'KAFKA_VERSION: Final = "4.5.0"\n' in read("kproto/release.py")
    assert corpus.version_of(tree / "tests/data") == "4.5.0"
    assert not (tree / "tests/data/vectors/GoneRequest.jsonl.gz").exists()
    assert json.loads((tree / "tests/data/errors.json").read_text()) == corpus.read_table(TESTS_DATA, "errors.json")


@pytest.mark.skipif(shutil.which("git") is None, reason="needs git")
def test_uncommitted_changes_are_refused(tree: Path, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("KLAMM_CACHE", str(tmp_path / "cache"))
    store(record.recorded("4.5.0"), tables("4.5.0"))
    monkeypatch.setattr(write, "ROOT", tree)
    with pytest.raises(ReleaseError, match="write needs a git checkout of klamm"):
        write.run("4.5.0")
    subprocess.run(["git", "init", "-q", str(tree)], check=True)
    with pytest.raises(ReleaseError, match=r"commit or stash your changes first; .*klamm/"):
        write.run("4.5.0")


def test_the_corpus_of_another_release_is_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KLAMM_CACHE", str(tmp_path))
    store(record.recorded("4.5.0"), tables("4.4.1"))
    with pytest.raises(ReleaseError, match=r"has the corpus of Kafka 4\.4\.1; record 4\.5\.0 again"):
        write.run("4.5.0")
