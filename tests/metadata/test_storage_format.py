"""Formatting: the files of a first start, and inconsistent directories."""

from __future__ import annotations

from typing import Any

import pytest

from klamm.kproto.uuids import METADATA_TOPIC_ID
from klamm.log.dirs import meta_properties
from klamm.log.dirs.log_dirs import LogDirs
from klamm.log.partition import partition_metadata
from klamm.metadata.raft.voters import Voter, VoterEndpoint, VoterSet
from klamm.metadata.snapshot_file import decode_snapshot
from klamm.metadata.storage_format import FormatOptions, StorageError, bootstrap_records, open_storage
from klamm.runtime.io_thread import InlineIo
from klamm.runtime.runtime import Runtime

HERE = (VoterEndpoint("CONTROLLER", "h", 1),)
ELR = "eligible.leader.replicas.version"
VOTERS_FILE = "/a/__cluster_metadata-0/00000000000000000000-0000000000.checkpoint"


@pytest.fixture
def dirs(harness: Any) -> Any:
    def make(*paths: str) -> LogDirs:
        return LogDirs(
            paths,
            disk=harness.disk,
            runtime=Runtime(harness.clock),
            entropy=harness.entropy,
            writer=InlineIo(),
            flusher=InlineIo(),
        )

    return make


def release(log_dirs: LogDirs) -> None:
    for directory in log_dirs.directories:
        directory.release()


def test_first_start(harness: Any, dirs: Any) -> None:
    log_dirs = dirs("/a", "/b")
    storage = open_storage(log_dirs, FormatOptions(7, "cluster", HERE))
    assert (storage.cluster_id, storage.node_id, storage.was_formatted) == ("cluster", 7, True)
    found = [meta_properties.read(harness.disk, f"{path}/meta.properties") for path in ("/a", "/b")]
    assert [(p.cluster_id, p.node_id) for p in found if p] == [("cluster", 7)] * 2
    ids = [p.directory_id for p in found if p]
    assert ids == list(log_dirs.directory_ids.values()) and len(set(ids)) == 2
    voters = decode_snapshot(harness.disk.read(VOTERS_FILE), VOTERS_FILE).voters
    assert voters is not None
    assert [(v.node_id, v.directory_id, v.endpoints) for v in voters.voters] == [(7, storage.directory_id, HERE)]
    assert storage.directory_id == ids[0]
    assert list(decode_snapshot(harness.disk.read(VOTERS_FILE), VOTERS_FILE).records) == bootstrap_records()
    path = "/a/__cluster_metadata-0/partition.metadata"
    assert partition_metadata.read_topic_id(harness.disk, path) == METADATA_TOPIC_ID
    assert harness.disk.list_directory("/b") == [".lock", "meta.properties"]


@pytest.mark.parametrize("release", [25, 30])
def test_earlier_releases_read_the_levels_in_a_file_of_their_own(harness: Any, dirs: Any, release: int) -> None:
    open_storage(dirs("/a"), FormatOptions(1, "c", feature_levels={"metadata.version": release}))
    bootstrap = decode_snapshot(harness.disk.read("/a/bootstrap.checkpoint"), "b")
    assert list(bootstrap.records) == bootstrap_records({"metadata.version": release})
    first = decode_snapshot(harness.disk.read(VOTERS_FILE), VOTERS_FILE)
    assert first.voters is not None and first.records == []


def test_second_start_changes_nothing(harness: Any, dirs: Any) -> None:
    first = dirs("/a")
    storage = open_storage(first, FormatOptions(1))
    assert len(storage.cluster_id) == 22, "drawn at random"
    release(first)
    again = open_storage(dirs("/a"), FormatOptions(1))
    assert again == storage._replace(was_formatted=False)


def test_a_new_directory_is_added(harness: Any, dirs: Any) -> None:
    first = dirs("/a")
    storage = open_storage(first, FormatOptions(1))
    release(first)
    both = dirs("/a", "/b")
    assert open_storage(both, FormatOptions(1)).cluster_id == storage.cluster_id
    assert set(both.directory_ids) == {"/a", "/b"}


def test_a_lost_metadata_directory_is_replaced_where_others_have_the_metadata(harness: Any, dirs: Any) -> None:
    both = dirs("/a", "/b")
    storage = open_storage(both, FormatOptions(1))
    release(both)
    harness.disk.remove("/b/meta.properties")
    options = FormatOptions(1, metadata_dir="/b", is_standalone=False)
    with pytest.raises(StorageError, match="/a/__cluster_metadata-0 exists"):
        open_storage(dirs("/a", "/b"), options)
    harness.disk.rename("/a/__cluster_metadata-0", "/lost")
    again = dirs("/a", "/b")
    found = open_storage(again, options)
    assert found.cluster_id == storage.cluster_id and found.directory_id == again.directory_ids["/b"]
    path = VOTERS_FILE.replace("/a/", "/b/")
    snapshot = decode_snapshot(harness.disk.read(path), path)
    assert (snapshot.kraft_version, snapshot.voters) == (1, None)


def test_crash_within_the_format_is_formatted_again(harness: Any, dirs: Any) -> None:
    first = dirs("/a")
    open_storage(first, FormatOptions(1, "one"))
    release(first)
    harness.disk.remove("/a/meta.properties")  # written last
    assert open_storage(dirs("/a"), FormatOptions(1, "two")).cluster_id == "two"


def test_static_voters_are_not_in_the_snapshot(harness: Any, dirs: Any) -> None:
    open_storage(dirs("/a"), FormatOptions(1, is_standalone=False, has_static_voters=True))
    snapshot = decode_snapshot(harness.disk.read(VOTERS_FILE), VOTERS_FILE)
    assert (snapshot.kraft_version, snapshot.voters, len(snapshot.records)) == (0, None, 6)


@pytest.mark.parametrize(
    ("options", "paths", "what"),
    [
        (FormatOptions(2), ("/a",), "belong to node 1, but node.id=2 is configured"),
        (FormatOptions(1, "other"), ("/a",), "belong to cluster .*, not to other"),
        (FormatOptions(1, metadata_dir="/b"), ("/a", "/b"), "set metadata.log.dir=/a"),
        (FormatOptions(1), ("/b", "/a"), "set metadata.log.dir=/a"),
        (
            FormatOptions(1, metadata_dir="/b", is_standalone=False, is_only_voter=True),
            ("/a", "/b"),
            "set metadata.log.dir=/a",
        ),
        (FormatOptions(1, metadata_dir="/c"), ("/a", "/b"), "metadata.log.dir=/c is not one of log.dirs: /a, /b"),
    ],
)
def test_inconsistent_directories(dirs: Any, options: FormatOptions, paths: Any, what: str) -> None:
    first = dirs("/a")
    open_storage(first, FormatOptions(1))
    release(first)
    with pytest.raises(StorageError, match=what):
        open_storage(dirs(*paths), options)
    dirs(*paths).open()  # the locks were given back


@pytest.mark.parametrize(
    ("levels", "what"),
    [
        ({"no.such": 1}, "unknown feature no.such"),
        ({"metadata.version": 34}, "metadata.version=34 is not supported; choose 22 to 33"),
        ({"metadata.version": 21}, "metadata.version=21 is not supported; choose 22 to 33"),
        ({"group.version": 2}, "group.version=2"),
        ({"metadata.version": 22, "eligible.leader.replicas.version": 1}, "depends on metadata.version level 23"),
    ],
)
def test_unsupported_levels(levels: dict[str, int], what: str) -> None:
    with pytest.raises(StorageError, match=what):
        bootstrap_records(levels)


@pytest.mark.parametrize(
    ("levels", "written"),
    [
        ({}, [("metadata.version", 33), (ELR, 1), ("group.version", 1), ("share.version", 2), ("streams.version", 1)]),
        ({"metadata.version": 25}, [("metadata.version", 25), ("group.version", 1)]),
        (
            {"group.version": 0, "share.version": 1, "kraft.version": 1, "metadata.version": 27},
            [("metadata.version", 27), (ELR, 1), ("share.version", 1)],
        ),
    ],
)
def test_levels_of_a_release(levels: dict[str, int], written: list[tuple[str, int]]) -> None:
    rows: list[Any] = bootstrap_records(levels)
    assert [(r.name, r.feature_level) for r in rows] == [*written, ("transaction.version", 2)]


def test_a_voter_set_requires_its_kraft_version(dirs: Any) -> None:
    levels = {"kraft.version": 0}
    with pytest.raises(StorageError, match="requires static voters"):
        open_storage(dirs("/a"), FormatOptions(1, "c", feature_levels=levels))
    assert open_storage(dirs("/a"), FormatOptions(1, "c", feature_levels=levels, is_standalone=False)).was_formatted


async def test_lower_levels_write_lower_records(harness: Any) -> None:
    levels = {"metadata.version": 22, "transaction.version": 2}
    running = await harness.start(options=FormatOptions(1, "c", feature_levels=levels))
    assert running.image.features == {"metadata.version": 22, "group.version": 1, "transaction.version": 2}
    assert running.image.configs == {}, "no minimum ISR without ELR"
    await running.create(harness.topic("a"))
    running.kill()
    again = await harness.start(options=FormatOptions(1, "c"))
    partition = again.image.topics.by_name["a"].partitions[0]
    assert (partition.isr, partition.leader, partition.elr) == ((1,), 1, ())


def test_initial_voters(harness: Any, dirs: Any) -> None:
    """A voter of a new quorum has its directory id from the voter set, which is the same on all of them."""
    wanted = VoterSet.of(Voter(node_id, bytes([node_id]) * 16, HERE) for node_id in (1, 2, 3))
    storage = open_storage(dirs("/a", "/b"), FormatOptions(2, "cluster", initial_voters=wanted))
    assert storage.directory_id == bytes([2]) * 16
    assert decode_snapshot(harness.disk.read(VOTERS_FILE), VOTERS_FILE).voters == wanted
    stranger = open_storage(dirs("/c"), FormatOptions(4, "cluster", initial_voters=wanted))
    assert stranger.directory_id not in [voter.directory_id for voter in wanted.voters]
    path = VOTERS_FILE.replace("/a/", "/c/")
    assert decode_snapshot(harness.disk.read(path), path).voters is None
