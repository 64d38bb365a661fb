"""The input shows which order the output must have, which fields are offsets, and whether records may be totals."""

import pytest

from klamm.explore.faults import Fault
from klamm.explore.output_facts import brought_by_restart, has_further_output, work_left
from klamm.explore.outputs import Doubts, Expectation
from tests.explore.examples import record, verdict

ORDERS = [record({"id": 101 + offset, "cups": 2}, "orders", "ann", offset=offset) for offset in range(3)]


def written(*values, key="ann"):
    return {"invoices": [record(value, key=key, offset=offset) for offset, value in enumerate(values)]}


@pytest.mark.parametrize(
    ("ids", "expected"),
    [([101, 102, 103], "passed"), ([102, 101, 103], "reordered"), ([101, 103, 102], "reordered"), ([102, 103], "lost")],
)
def test_the_order_within_a_key(ids, expected):
    assert verdict(Expectation([written(101, 102, 103)] * 2, inputs=ORDERS), written(*ids)) == expected


def test_a_replay_of_older_records_is_no_reordering():
    expectation = Expectation([written(101, 102, 103)] * 2, inputs=ORDERS)
    assert expectation.compare(written(101, 102, 101, 102, 103)).overtaken == []


def test_the_order_is_not_judged_if_the_input_does_not_fix_it():
    spread = [each._replace(partition=each.offset) for each in ORDERS]
    assert Expectation([written(101, 102, 103)] * 2, inputs=spread).ordered == []
    assert Expectation([written(101, 102, 103), written(102, 101, 103)], inputs=ORDERS).ordered == []
    assert Expectation([written(101, 102, 103, key=None)] * 2, inputs=ORDERS).ordered == []


def test_items_that_klamm_has_sent_again_or_at_once_may_come_in_any_order():
    items = ["900001", "900002"]
    expectation = Expectation([written(*items)] * 2, items)
    swapped = written(*reversed(items))
    assert verdict(expectation, swapped) == "reordered"
    assert verdict(expectation, swapped, doubts=Doubts(repeated=items[:1])) == "passed"
    assert verdict(expectation, swapped, "concurrent-items") == "passed"


@pytest.mark.parametrize("form", [int, "orders-0-{}".format])
def test_an_offset_from_the_input_does_not_count(form):
    def invoices(*offsets):
        return written(*({"order": 101 + index, "source": form(offset)} for index, offset in enumerate(offsets)))

    expectation = Expectation([invoices(0, 1, 2)] * 2, inputs=ORDERS)
    assert verdict(expectation, invoices(0, 2, 4), "lone-markers") == "passed"
    assert verdict(expectation, invoices(0, 2), "lone-markers") == "lost"


@pytest.mark.parametrize(
    ("declared", "totals", "expected"),
    [
        ({}, [6], "unknown"),
        ({}, [2, 4], "lost"),
        ({"totals": ["invoices"]}, [6], "passed"),
        ({"totals": ["invoices"]}, [4], "lost"),
        ({"events": ["invoices"]}, [6], "lost"),
    ],
)
def test_the_user_says_whether_intermediate_values_count(declared, totals, expected):
    assert verdict(Expectation([written(2, 4, 6)] * 2, inputs=ORDERS, **declared), written(*totals)) == expected


@pytest.mark.parametrize("inputs", [ORDERS, []], ids=["an id within a word", "an outbox"])
def test_events_with_a_growing_number_are_no_totals(inputs):
    invoices = [{"invoice": f"INV-{number}", "cents": 9 * number} for number in (101, 102, 103)]
    assert verdict(Expectation([written(*invoices)] * 2, inputs=inputs), written(*invoices[1:])) == "lost"


def test_the_output_for_an_altered_copy_stands_for_no_missing_record():
    difference = Expectation([written(101, 102)] * 2).compare(written(101, "zzz"))
    assert work_left(difference, Fault("odd-field", "", "", None, odd_records=2)) == 1


def test_an_altered_copy_may_restore_an_earlier_value():
    expectation = Expectation([written(2, 4, 6)] * 2, totals=["invoices"])
    assert verdict(expectation, written(2), "odd-field", odd_records=2) == "unknown"


def test_the_restart_has_brought_a_row_although_a_stale_one_stood_in_its_place():
    expectation = Expectation([written("ann 4", "max 5", key=None)] * 2)
    before = expectation.compare(written("ann 1", "max 5", key=None))
    after = expectation.compare(written("ann 4", "max 5", key=None))
    assert [each.value for each in brought_by_restart(before, after)] == ["ann 4"]
    assert brought_by_restart(before, before) == []


def test_a_late_row_is_further_output_only_if_no_newer_item_has_come_out():
    items = ["900001", "900002"]
    expectation = Expectation([written(*items)] * 2, items)
    assert [has_further_output([record(item)], expectation, (), "900002") for item in items] == [False, True]


def test_a_balance_and_a_count_of_items_may_be_merged_too():
    assert verdict(Expectation([written(20, 7, 13)] * 2, inputs=ORDERS), written(20, 13)) == "unknown"
    assert verdict(Expectation([written(2, 4, 6)] * 2, ["900001"]), written(2, 6)) == "unknown"
