"""The items of `--input` must arrive only if the application has acknowledged them."""

from contextlib import closing
from types import SimpleNamespace

import pytest

from compat.harness.waiting import wait_until
from klamm.explore.items import Attempt, Sender
from klamm.explore.options import ExploreError
from klamm.explore.outputs import Doubts, Expectation
from tests.explore.examples import record, verdict

A, B, C = ITEMS = ["900001", "900002", "900003"]


def signups(*items):
    """Return a record for each item, with a counter that a restart or a failed item would shift."""
    return {"signups": [record({"user": f"user-{item}", "count": at}, "signups") for at, item in enumerate(items)]}


@pytest.mark.parametrize(
    ("arrived", "doubts", "expected"),
    [
        ([C, A, B], Doubts(), "passed"),
        ([A, C], Doubts(), "lost"),
        ([A, C], Doubts(unacknowledged=[B]), "passed"),
        ([A, B, C], Doubts(unacknowledged=[B]), "passed"),
        ([A, B], Doubts(unacknowledged=[B]), "lost"),
        ([A, C], Doubts(repeated=[B]), "lost"),
        ([A, B, B, C], Doubts(), "duplicated"),
        ([A, B, B, C], Doubts(repeated=[B]), "passed"),
        ([A, A, B, C], Doubts(repeated=[B]), "duplicated"),
    ],
)
def test_acknowledged_items_must_arrive_and_only_repeated_ones_may_do_so_twice(arrived, doubts, expected):
    expectation = Expectation([signups(*ITEMS)] * 2, ITEMS)
    assert verdict(expectation, signups(*arrived), doubts=doubts) == expected


def test_output_without_the_numbers_is_judged_only_if_all_items_are_acknowledged():
    def anonymous(count):
        return {"signups": [record("welcome", "signups")] * count}

    expectation = Expectation([anonymous(3)] * 2, ITEMS)
    assert expectation.without_items == ["signups"]
    assert verdict(expectation, anonymous(2)) == "lost"
    assert verdict(expectation, anonymous(2), doubts=Doubts(unacknowledged=[B])) == "unknown"
    assert verdict(expectation, anonymous(4), doubts=Doubts(repeated=[B])) == "passed"


@pytest.mark.parametrize(
    ("errors", "order", "doubts"),
    [
        ({A: ["refused"] * 2}, [A, A, A, B, C], Doubts(set(), set())),  # the service is still starting
        ({B: ["503"]}, [A, B, C, B], Doubts(set(), {B})),
        ({B: [ExploreError("has not ended")]}, [A, B, C, B], Doubts(set(), {B})),
        ({B: ["503", "409", "409"]}, [A, B, C, B], Doubts({B}, {B})),
    ],
)
def test_a_failed_item_is_sent_again_until_a_working_service_refuses_it(monkeypatch, errors, order, doubts):
    monkeypatch.setattr("klamm.explore.items._RETRY_S", 0)
    left = {item: iter(each) for item, each in errors.items()}

    def send(item):
        if isinstance(error := next(left.get(item, iter(())), None), Exception):
            raise error
        return SimpleNamespace(error=error)

    with closing(Sender(send)) as sender:
        sender.add(ITEMS)
        wait_until(lambda: not sender.pending)
    assert [each.item for each in sender.attempts] == order
    assert sender.doubts(ITEMS, starts_ms=[0], writes_ms=[]) == doubts
    # A write before the first success shows that a failed attempt may have had an effect.
    assert sender.doubts(ITEMS, starts_ms=[0], writes_ms=[0]).repeated == errors.keys()


def test_an_attempt_during_klamms_restart_excuses_no_duplicate():
    with closing(Sender(None)) as sender:
        sender.attempts += [Attempt(2, A, ""), Attempt(6, B, "refused"), Attempt(8, B, "")]
    assert sender.doubts([A, B], starts_ms=[0, 5], writes_ms=[1, 7]).repeated == set()
