"""The loader: levels that klamm cannot read, and unfinished transactions."""

from __future__ import annotations

from typing import Any

import pytest

from klamm.kproto.errors import ProtocolError
from klamm.kproto.formats.metadata_records import (
    BeginTransactionRecord,
    EndTransactionRecord,
    FeatureLevelRecord,
    NoOpRecord,
    TopicRecord,
)
from klamm.metadata.image.image import EMPTY
from klamm.metadata.loader import MetadataLoader
from klamm.metadata.log_replay import LogReplay, log_batches
from klamm.metadata.raft.log_index import OffsetAndEpoch
from klamm.metadata.snapshot_file import Snapshot, decode_snapshot, encode_snapshot

UNREADABLE = [(16, "3.7-IV1"), (34, "34")]


def level(number: int) -> FeatureLevelRecord:
    return FeatureLevelRecord(name="metadata.version", feature_level=number)


def topic(name: str) -> TopicRecord:
    return TopicRecord(name=name, topic_id=name.ljust(16).encode())


def snapshot(number: int) -> Snapshot:
    return decode_snapshot(encode_snapshot([level(number)], 30, timestamp_ms=1), "snapshot")


@pytest.mark.parametrize(("number", "name"), UNREADABLE)
def test_a_snapshot_at_an_unreadable_level_is_rejected(number: int, name: str) -> None:
    loader = MetadataLoader()
    loader.load_snapshot(OffsetAndEpoch(5, 1), snapshot(17))
    before = loader.image
    with pytest.raises(ProtocolError, match=rf"metadata\.version {name}; klamm reads 3\.7-IV2 to 4\.4-IV2"):
        loader.load_snapshot(OffsetAndEpoch(9, 1), snapshot(number))
    assert loader.image is before and before.metadata_version == 17


@pytest.mark.parametrize(("number", "name"), UNREADABLE)
def test_files_at_an_unreadable_level_are_rejected(number: int, name: str) -> None:
    replay = LogReplay()
    replay.load_snapshot(OffsetAndEpoch(5, 1), snapshot(number))
    loader = MetadataLoader()
    with pytest.raises(ProtocolError, match=name):
        loader.start(replay)
    assert loader.image is EMPTY


@pytest.mark.parametrize(("number", "name"), UNREADABLE)
async def test_a_change_to_an_unreadable_level_ends_the_replay(harness: Any, number: int, name: str) -> None:
    running = await harness.start()
    log = running.node.log
    loader = MetadataLoader()
    seen: list[int] = []
    loader.add_publisher(lambda delta, image: seen.append(image.metadata_version))
    loader.read(log.log, log.high_watermark)
    log.append([level(number)], 30)
    log.append([NoOpRecord()], 30)
    with pytest.raises(ProtocolError, match=name):
        loader.read(log.log, log.end_offset)
    assert seen == [33] and loader.image.metadata_version == 33


async def test_the_image_contains_the_records_before_an_open_transaction(harness: Any) -> None:
    """A follower that becomes the controller continues from this image."""
    running = await harness.start()
    log = running.node.log
    loader = MetadataLoader()
    loader.read(log.log, log.high_watermark)
    log.append([topic("before")], 30)
    before = log.end_offset - 1
    log.append([BeginTransactionRecord(name="two"), topic("first")], 30)
    loader.read(log.log, log.end_offset)
    assert loader.is_transaction_open
    assert "before" in loader.image.topics.by_name and "first" not in loader.image.topics.by_name
    assert loader.image.offset == before, "a snapshot must not end within a transaction"
    log.append([topic("second"), EndTransactionRecord()], 30)
    loader.read(log.log, log.end_offset)
    assert {"before", "first", "second"} <= loader.image.topics.by_name.keys()
    assert loader.image.offset == log.end_offset - 1


async def test_files_that_end_within_a_transaction(harness: Any) -> None:
    running = await harness.start()
    log = running.node.log
    before = log.end_offset - 1
    log.append([BeginTransactionRecord(name="one"), topic("first")], 30)
    replay = LogReplay()
    for batch in log_batches(log.log, 0):
        replay.add_batch(batch)
    loader = MetadataLoader()
    loader.start(replay)
    assert loader.is_transaction_open and loader.image.offset == before
