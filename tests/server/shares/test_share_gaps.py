"""Share groups on logs with gaps: from compaction, deleted records and aborted transactions."""

from __future__ import annotations

import random

import pytest

from klamm.server.shares.delivery import ACCEPT, RELEASE
from tests.server.shares.share_harness import LOCK_MS, ShareHarness, batch, batches, marker, transactional


def test_a_gap_at_the_start_takes_no_locks() -> None:
    harness = ShareHarness(batches(3000, 30, each=100))
    assert harness.member("a").fetch(max_records=100) == [(3000, 3099, 1)]
    assert harness.member("b").fetch(max_records=100) == [(3100, 3199, 1)]


def test_a_new_leader_skips_the_gaps_of_the_stored_state() -> None:
    harness = ShareHarness([*batches(0, 1), *batches(3000, 3)])
    a, b = harness.member("a"), harness.member("b")
    assert a.fetch(max_records=10) == [(0, 9, 1)]
    assert a.fetch(max_records=10) == [(3000, 3009, 1)]
    a.acknowledge([(3000, 3009)])
    harness.elect()
    assert b.drain(max_records=10) == [*range(10), *range(3010, 3030)]


@pytest.mark.parametrize("is_released", [True, False])
def test_available_records_that_are_compacted_away(is_released: bool) -> None:
    harness = ShareHarness(batches(0, 60))
    a = harness.member()
    assert a.fetch() == [(0, 499, 1)]
    if is_released:
        a.acknowledge([(0, 499)], RELEASE)
    else:
        harness.clock.advance(LOCK_MS)
    harness.leader.compact(batches(590, 2))
    assert a.fetch() == [(590, 609, 1)]


def test_a_gap_after_the_first_batch_is_acquired_up_to_the_limit() -> None:
    """Clients keep a state for each acquired offset, so a long gap is not given to them as a whole."""
    harness = ShareHarness([*batches(0, 1), *batches(5_000_000, 1)])
    a = harness.member()
    assert a.fetch() == [(0, 499, 1)]
    a.acknowledge([(0, 499)])
    assert a.fetch() == [(5_000_000, 5_000_009, 1)]


def test_records_that_the_state_leaves_out_are_acquired_like_new_ones() -> None:
    harness = ShareHarness(batches(0, 20))
    a = harness.member()
    assert a.fetch(max_records=110) == [(0, 109, 1)]
    a.acknowledge([(100, 109)])
    harness.elect()
    assert a.fetch(max_records=35, batch_size=20) == [(0, 19, 1), (20, 39, 1)]
    assert a.fetch(max_records=5, share_acquire_mode=1) == [(40, 44, 1)]
    assert a.fetch(max_records=70) == [(45, 49, 1), (50, 99, 1), (110, 129, 1)]


def test_a_long_aborted_transaction_takes_several_fetches() -> None:
    """A single fetch would block the event loop. Each returns without waiting, so the member asks again immediately."""
    aborted = [transactional(range(at, at + 10), 7) for at in range(0, 1000, 10)]
    harness = ShareHarness([*aborted, marker(1000, 7, commit=False), batch([1001])], isolation_level=1)
    a = harness.member()
    assert a.begin_fetch(max_records=100, max_wait_ms=500) == [{}]
    assert a.fetch(max_records=100) == [(1000, 1001, 1)]


def test_a_fetch_waits_after_aborted_records() -> None:
    data = [transactional(range(10), 7), transactional(range(10, 20), 8), marker(20, 7, commit=False)]
    harness = ShareHarness(data, isolation_level=1)
    found = harness.member().begin_fetch(max_wait_ms=500)
    assert found == []
    harness.leader.append([marker(21, 8, commit=True)])
    assert found[0][0].acquired == [(10, 21, 1)]


class Compacted:
    """A log with the transactions of three producers, which loses records at random."""

    def __init__(self, chance: random.Random) -> None:
        self.random = chance
        self.parts: list[tuple[range, int | None]] = []
        self.markers: dict[int, bytes] = {}
        self.kept: set[int] = set()
        self.aborted: set[int] = set()
        running: dict[int, list[int]] = {}
        offset = 0
        while len(self.parts) < 80 or running:
            producer = chance.choice([None, 1, 2, 3])
            if producer in running and chance.random() < 0.5:
                commit = chance.random() < 0.5
                self.markers[offset] = marker(offset, producer, commit=commit)
                self.aborted.update(() if commit else running[producer])
                del running[producer]
                offset += 1
            elif len(self.parts) < 80:
                offsets = range(offset, offset + chance.choice([1, 3, 10, 150]))
                self.parts.append((offsets, producer))
                self.kept.update(offsets)
                if producer is not None:
                    running.setdefault(producer, []).extend(offsets)
                offset = offsets.stop

    def lose(self) -> None:
        first = self.random.choice(sorted(self.kept) or [0])
        self.kept -= set(range(first, first + self.random.choice([2, 20, 400])))

    def batches(self) -> list[bytes]:
        """Return the log's batches. Every third empty batch is kept, as a producer's last batch would be."""
        found = dict(self.markers)
        for offsets, producer in self.parts:
            kept = sorted(self.kept.intersection(offsets))
            if kept or offsets.start % 3 == 0 or offsets is self.parts[-1][0]:
                ids = {"transactional": True, "producer_id": producer, "producer_epoch": 0, "base_sequence": 0}
                bounds = {"base_offset": offsets.start, "last_offset": offsets[-1]}
                found[offsets.start] = batch(kept, 1, **bounds, **(ids if producer else {}))
        return [found[offset] for offset in sorted(found)]


@pytest.mark.parametrize("seed", range(12))
def test_every_record_arrives_wherever_the_gaps_are(seed: int) -> None:
    chance = random.Random(seed)
    log = Compacted(chance)
    harness = ShareHarness(log.batches(), isolation_level=1, partition_max_record_locks=100, delivery_count_limit=1000)
    members = {harness.member(name): list[tuple[int, int, int]]() for name in "abc"}
    arrived: dict[str, set[int]] = {name: set() for name in "abc"}
    accepted: list[int] = []
    log_start = 0
    for _ in range(120):
        member, event = chance.choice(list(members)), chance.random()
        if event < 0.5:
            limits = {"max_records": chance.choice([1, 7, 60]), "share_acquire_mode": chance.randrange(2)}
            members[member] += member.fetch(batch_size=5, max_bytes=chance.choice([1, 500, 1 << 20]), **limits)
            arrived[member.name].update(member.offsets)
            continue
        if event < 0.8:
            kind = chance.choice([ACCEPT, ACCEPT, RELEASE])
            member.acknowledge(sorted(members[member]), kind)
            accepted += arrived[member.name] if kind == ACCEPT else ()
            members[member], arrived[member.name] = [], set()
        elif event < 0.9:
            log.lose()
            harness.leader.compact(log.batches())
            log_start += chance.choice([0, 0, 25])
            harness.leader.log.increment_log_start_offset(log_start)
        else:
            chance.choice([harness.elect, lambda: harness.clock.advance(LOCK_MS)])()
            for other in members:
                members[other], arrived[other.name] = [], set()
    harness.clock.advance(LOCK_MS)
    accepted += harness.member().drain()
    assert len(accepted) == len(set(accepted))
    assert not log.aborted.intersection(accepted)
    assert {offset for offset in log.kept - log.aborted if offset >= log_start} <= set(accepted)


def test_a_fetch_waits_at_a_gap_before_an_open_transaction() -> None:
    harness = ShareHarness([*batches(0, 1), transactional(range(50, 60), 7)], isolation_level=1)
    a = harness.member()
    assert a.drain() == list(range(10))
    found = a.begin_fetch(max_wait_ms=500)
    assert found == []
    harness.leader.append([marker(60, 7, commit=True)])
    assert found[0][0].acquired == [(50, 60, 1)]


def test_a_fetch_ends_with_its_segment() -> None:
    harness = ShareHarness(batches(0, 1))
    harness.leader.log.roll()
    harness.leader.append(batches(10, 1))
    a = harness.member()
    assert a.begin_fetch(min_bytes=1 << 20, max_wait_ms=500)[0][0].acquired == [(0, 9, 1)]
    assert a.fetch() == [(10, 19, 1)]
