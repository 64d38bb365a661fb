"""A loading shard skips overwritten batches, and ends up as if it had applied all of them."""

from __future__ import annotations

import logging
import random

import pytest

from klamm.coordinators.groups.group_coordinator import GroupCoordinator
from klamm.coordinators.groups.group_records import GROUP_RECORD_TYPES, offset_record, offset_tombstone
from klamm.coordinators.groups.group_shard import GroupShard
from klamm.coordinators.runtime import loading
from klamm.coordinators.runtime.coordinator_log import CoordinatorLog
from klamm.coordinators.runtime.coordinator_record import EndTransaction, Producer
from klamm.coordinators.runtime.shard import ShardSettings
from klamm.kproto.formats.group_records import OffsetCommitValue
from klamm.runtime.entropy import SeededEntropy
from klamm.runtime.runtime import Runtime
from klamm.runtime.steps import run_to_completion
from tests.clock import FakeClock
from tests.coordinators.group_harness import SETTINGS, FakePartition, GroupHarness, committed_offsets
from tests.counting import bytecodes

GROUPS = ("g", "long" * 30)


def loaded(partition: FakePartition, buffer_bytes: int = 1 << 20) -> GroupShard:
    shard = GroupShard(SETTINGS, Runtime(FakeClock()), SeededEntropy(1), lambda: partition.high_watermark)
    settings = ShardSettings("t", GROUP_RECORD_TYPES, load_buffer_size_bytes=buffer_bytes)
    assert run_to_completion(loading.load(shard, partition, settings)) == partition.end
    return shard


def state(shard: GroupShard) -> object:
    """What readers see now, and after the open transactions have committed."""
    facts: list[object] = [set(shard.groups), committed_offsets(shard)]
    for group in GROUPS:
        facts.append(shard.offset_table.pending(group))
        facts.append({key: old and old.offset for key, old in shard.uncommitted.before(group).items() if key})
    for producer_id in (1, 2):
        shard.apply(EndTransaction(Producer(producer_id, 0), True))
        facts.append(committed_offsets(shard))
    return facts


@pytest.mark.parametrize("seed", range(100))
def test_skipping_changes_nothing(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    chance = random.Random(seed)
    partition = FakePartition()
    log = CoordinatorLog(partition, FakeClock())
    replicated = chance.randrange(40, 70)
    for number in range(60):
        partition.commits = number < replicated
        group = chance.choice(GROUPS)
        producer = Producer(chance.choice([1, 2]), 0)
        value = OffsetCommitValue(offset=number, metadata="m" * chance.choice([0] * 30 + [9000]), commit_timestamp=1)
        records = [offset_record(group, "t", index, value) for index in chance.sample(range(2), chance.choice([1, 2]))]
        transactional = [record.of_producer(producer) for record in records]
        marker = [EndTransaction(producer, chance.random() < 0.6)]
        log.append(chance.choice([records, transactional, marker] * 3 + [[offset_tombstone(group, "t", 0)]]))
    monkeypatch.setattr(loading, "SKIP_FROM_BYTES", 1 << 30)
    expected = state(loaded(partition))
    monkeypatch.setattr(loading, "SKIP_FROM_BYTES", 0)
    assert state(loaded(partition, chance.choice([1500, 1 << 20]))) == expected


def commits(group: str, *, are_distinct: bool) -> FakePartition:
    partition = FakePartition()
    log = CoordinatorLog(partition, FakeClock())
    value = OffsetCommitValue(offset=1, metadata="", commit_timestamp=1)
    for number in range(100):
        log.append([offset_record(group, f"t{number}" if are_distinct else "t", index, value) for index in range(20)])
    return partition


def test_overwritten_offsets_cost_little() -> None:
    repeated = commits("g", are_distinct=False)
    distinct = commits("g", are_distinct=True)
    loaded(repeated)  # for the imports
    assert bytecodes(lambda: loaded(repeated)) < bytecodes(lambda: loaded(distinct)) / 4


async def test_an_empty_shard_does_not_wait_for_another() -> None:
    harness = GroupHarness()
    harness.coordinator = GroupCoordinator(SETTINGS, Runtime(harness.clock), SeededEntropy(1), lambda: 3)
    harness.coordinator.on_leadership(2, commits("g1", are_distinct=True))
    harness.coordinator.on_leadership(0, FakePartition())
    assert harness.commit("g2", 5) == 0
    assert harness.offsets("g2") == {("t", 0): 5}
    assert harness.coordinator.runtime.is_loading


@pytest.mark.parametrize(("took_ms", "beginnings"), [(0, []), (1500, ["loading", "loaded"])])
def test_a_long_load_is_logged(caplog: pytest.LogCaptureFixture, took_ms: int, beginnings: list[str]) -> None:
    caplog.set_level(logging.INFO)
    clock = FakeClock()
    coordinator = GroupCoordinator(SETTINGS, Runtime(clock), SeededEntropy(1), lambda: 3)
    coordinator.on_leadership(2, commits("g1", are_distinct=True))
    clock.now_ms += took_ms
    clock.advance(0)
    assert [message.partition(" __consumer_offsets-2")[0] for message in caplog.messages] == beginnings
