"""Which records members get. `compat/kit/differential/cases` compares the exact ranges with Kafka's."""

from __future__ import annotations

import random
from collections import defaultdict

import pytest

from klamm.coordinators.shares.state_batches import ACKNOWLEDGED, ARCHIVED, ARCHIVING, AVAILABLE, StateBatch
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.server.shares.acquiring import AcquireLimits, FetchedBatch, acquire
from klamm.server.shares.delivery import ACCEPT, GAP, REJECT, RELEASE, RENEW, Acknowledgement, Delivery

LIMIT = 4
FINAL = (2, 4)


def limits(**changes: object) -> AcquireLimits:
    return AcquireLimits(500, 500, False, 2000, LIMIT, 1000.0)._replace(**changes)  # type: ignore[arg-type]


def log_from(offset: int, *sizes: int) -> list[FetchedBatch]:
    """Return consecutive record batches of the given sizes."""
    found = []
    for size in sizes:
        found.append(FetchedBatch(offset, offset + size - 1, 0, 0))
        offset += size
    return found


class Reader:
    """Members that share a log of batches with 1 to 7 records."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.log = log_from(0, *[self.random.randrange(1, 8) for _ in range(60)])
        self.delivery = Delivery(0)
        self.held: dict[int, str] = {}
        """The member that holds each offset."""
        self.counts: defaultdict[int, int] = defaultdict(int)
        self.done: set[int] = set()
        self.now_ms = 0.0

    def fetch(self, member: str) -> None:
        offset = self.delivery.next_offset
        assert offset not in self.held
        assert offset not in self.done
        batches = [batch for batch in self.log if batch.last >= offset][: self.random.randrange(1, 6)]
        if not batches:
            return
        asked = limits(
            max_records=self.random.randrange(1, 20),
            batch_size=self.random.randrange(1, 9),
            is_strict=self.random.random() < 0.5,
            max_locks=60,
            deadline_ms=self.now_ms + 10,
        )
        taken = 0
        for first, last, count in acquire(self.delivery, member, batches, asked):
            for each in range(first, last + 1):
                taken += 1
                assert each not in self.held
                assert each not in self.done
                self.counts[each] += 1
                assert self.counts[each] == count <= LIMIT
                self.held[each] = member
        assert not asked.is_strict or taken <= asked.max_records

    def acknowledge(self, member: str) -> None:
        mine = sorted(offset for offset, owner in self.held.items() if owner == member)
        if not mine:
            return
        chosen = sorted(self.random.sample(mine, self.random.randrange(1, len(mine) + 1)))
        types = {offset: self.random.choice([GAP, ACCEPT, RELEASE, REJECT]) for offset in chosen}
        rows = [Acknowledgement(offset, offset, kind) for offset, kind in types.items()]
        changed = self.delivery.acknowledge(member, rows, LIMIT, 0)
        with pytest.raises(KafkaError):
            self.delivery.acknowledge(member, rows[-1:], LIMIT, 0)
        is_stored = self.random.random() < 0.8
        self.delivery.settle(changed, is_stored=is_stored)
        if is_stored:
            for offset, kind in types.items():
                self.give_back(offset, kind)

    def give_back(self, offset: int, kind: int = RELEASE) -> None:
        del self.held[offset]
        if kind != RELEASE or self.counts[offset] == LIMIT:
            self.done.add(offset)

    def expire(self) -> None:
        self.now_ms += 10
        self.delivery.expire(self.now_ms, LIMIT)
        for offset in list(self.held):
            self.give_back(offset)

    def check(self) -> None:
        delivery = self.delivery
        left = min(set(range(delivery.new_offset + 1)) - self.done)
        assert delivery.start_offset == min(left, delivery.new_offset)
        after = [offset for offset in self.done if offset >= delivery.start_offset]
        assert delivery.delivered == len(after)


@pytest.mark.parametrize("seed", range(40))
def test_no_record_is_lost_or_delivered_to_two_members(seed: int) -> None:
    reader = Reader(seed)
    for _ in range(300):
        member = reader.random.choice("abc")
        reader.random.choice([reader.fetch, reader.fetch, reader.acknowledge])(member)
        if reader.random.random() < 0.03:
            reader.expire()
        reader.check()
    end = reader.log[-1].last + 1
    for _ in range(5000):
        reader.fetch("a")
        reader.expire()
        if len(reader.done) == end:
            break
    reader.check()
    assert reader.done == set(range(end))


def test_a_new_leader_continues() -> None:
    """What the share coordinator does not know has not been delivered."""
    delivery = Delivery(5, [StateBatch(5, 6, 2, 1), StateBatch(9, 12, 0, 2), StateBatch(14, 14, 4, 1)])
    assert (delivery.start_offset, delivery.new_offset, delivery.delivered) == (7, 15, 1)
    found = acquire(delivery, "a", log_from(5, 20), limits(delivery_limit=10))
    assert found == [(7, 8, 1), (9, 12, 3), (13, 13, 1), (15, 24, 1)]


def test_locks_are_renewed() -> None:
    delivery = Delivery(0)
    acquire(delivery, "a", log_from(0, 10), limits(deadline_ms=100))
    assert delivery.acknowledge("a", [Acknowledgement(2, 4, RENEW)], LIMIT, 200) == []
    assert [batch[:2] for batch in delivery.expire(100, LIMIT)] == [(0, 1), (5, 9)]
    assert delivery.next_deadline_ms == 200
    assert [batch[:2] for batch in delivery.expire(200, LIMIT)] == [(2, 4)]
    assert delivery.next_deadline_ms is None


def test_all_acknowledgements_or_none() -> None:
    delivery = Delivery(0)
    acquire(delivery, "a", log_from(0, 5), limits())
    acquire(delivery, "b", log_from(5, 5), limits())
    for bad, code in ((7, errors.INVALID_RECORD_STATE), (12, errors.INVALID_REQUEST)):
        with pytest.raises(KafkaError) as refused:
            delivery.acknowledge("a", [Acknowledgement(1, 2, ACCEPT), Acknowledgement(bad, bad, ACCEPT)], LIMIT, 0)
        assert refused.value.code == code
    delivery.settle(delivery.acknowledge("a", [Acknowledgement(0, 4, ACCEPT)], LIMIT, 0), is_stored=True)
    assert delivery.start_offset == 5


@pytest.mark.parametrize(
    ("first", "last", "message"),
    [
        (0, 9, "The batch is not in the acquired state."),
        (0, 4, "The offset is not acquired."),
        (9, 10, "The last offset in request is past acquired records."),
        (10, 11, "The first offset in request is past acquired records."),
    ],
)
def test_messages_for_records_that_a_member_does_not_have(first: int, last: int, message: str) -> None:
    delivery = Delivery(0)
    acquire(delivery, "a", log_from(0, 10), limits(deadline_ms=100))
    delivery.expire(100, LIMIT)
    with pytest.raises(KafkaError, match=message):
        delivery.acknowledge("a", [Acknowledgement(first, last, ACCEPT)], LIMIT, 0)


def test_deleted_records() -> None:
    delivery = Delivery(0)
    acquire(delivery, "a", log_from(0, 10), limits())
    pending = delivery.acknowledge("a", [Acknowledgement(0, 5, ACCEPT)], LIMIT, 0)
    delivery.skip_to(4)
    delivery.settle(pending, is_stored=True)
    assert (delivery.start_offset, delivery.delivered) == (6, 0)
    delivery.skip_to(50)
    assert (delivery.start_offset, delivery.next_offset, delivery.window) == (50, 50, 0)
    assert delivery.acknowledge("a", [Acknowledgement(6, 9, ACCEPT)], LIMIT, 0) == []


def test_aborted_records_are_not_delivered() -> None:
    delivery = Delivery(0)
    one, two, three = log_from(0, 3, 3, 3)
    assert acquire(delivery, "a", [one._replace(is_aborted=True)], limits()) == []
    assert delivery.start_offset == 3
    assert acquire(delivery, "a", [two, three._replace(is_aborted=True)], limits()) == [(3, 5, 1)]
    assert delivery.next_offset == 9


def test_a_member_releases_only_its_own_records() -> None:
    delivery = Delivery(0)
    for index, member in enumerate("aba"):
        acquire(delivery, member, log_from(5 * index, 5), limits())
    assert delivery.release("a", LIMIT) == [(0, 4, 0, 1), (10, 14, 0, 1)]


def test_locks_keep_their_end_after_a_partial_acknowledgement() -> None:
    delivery = Delivery(0)
    acquire(delivery, "a", log_from(0, 10), limits(deadline_ms=100))
    delivery.settle(delivery.acknowledge("a", [Acknowledgement(3, 4, ACCEPT)], LIMIT, 0), is_stored=True)
    assert delivery.expire(99, LIMIT) == []
    assert [batch[:2] for batch in delivery.expire(100, LIMIT)] == [(0, 2), (5, 9)]


def held(count: int = 10) -> Delivery:
    """Return a delivery in which member "a" holds `count` records."""
    delivery = Delivery(0)
    acquire(delivery, "a", log_from(0, count), limits())
    return delivery


def test_the_states_that_acknowledgements_store() -> None:
    """Only rejected records go to a dead-letter topic."""
    delivery = held()
    delivery.failed_state = ARCHIVING
    rows = [Acknowledgement(2 * n + 1, 2 * n + 2, kind) for n, kind in enumerate((ACCEPT, GAP, REJECT, RELEASE))]
    changed = delivery.acknowledge("a", rows, LIMIT, 0)
    assert [batch.delivery_state for batch in changed] == [ACKNOWLEDGED, ARCHIVED, ARCHIVING, AVAILABLE]
    assert delivery.delivered_with(changed) == 4
    delivery.settle(changed, is_stored=True)
    assert delivery.delivered == 4
    assert delivery.archive(0, 9) == [(5, 6, ARCHIVED, 1)]
    assert delivery.archive(0, 9) == []


def test_a_release_leaves_out_what_is_acknowledged_or_being_stored() -> None:
    delivery = held()
    delivery.settle(delivery.acknowledge("a", [Acknowledgement(2, 3, ACCEPT)], LIMIT, 0), is_stored=True)
    delivery.acknowledge("a", [Acknowledgement(6, 7, ACCEPT)], LIMIT, 0)
    assert [batch[:2] for batch in delivery.release("a", LIMIT)] == [(0, 1), (4, 5), (8, 9)]


def test_the_first_new_offset_cannot_be_acknowledged() -> None:
    with pytest.raises(KafkaError) as refused:
        held().acknowledge("a", [Acknowledgement(0, 10, ACCEPT)], LIMIT, 0)
    assert refused.value.code == errors.INVALID_REQUEST


def test_deleted_records_are_not_delivered_again() -> None:
    delivery = held()
    delivery.settle(delivery.acknowledge("a", [Acknowledgement(6, 7, ACCEPT)], LIMIT, 0), is_stored=True)
    delivery.skip_to(3)
    assert [batch[:2] for batch in delivery.expire(1000, LIMIT)] == [(3, 5), (8, 9)]
    delivery.skip_to(6)
    assert (delivery.start_offset, delivery.next_offset, delivery.delivered) == (8, 8, 0)


def test_a_stored_batch_can_begin_before_the_start_offset() -> None:
    assert Delivery(5, [StateBatch(2, 7, AVAILABLE, 1)]).next_offset == 5
