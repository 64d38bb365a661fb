"""Outputs are compared although they contain timestamps and random ids, and the difference gives the verdict."""

import itertools

import pytest

from klamm.explore.faults import Fault
from klamm.explore.output_facts import output_facts
from klamm.explore.outputs import Expectation
from klamm.explore.verdicts import judge_output
from tests.explore.examples import record, verdict

serial = itertools.count()


def as_json(order):
    number = next(serial)
    return {"id": f"9b1deb4d-3b7d-4bad-9bdd-{number:012}", "at": 1.5 + number, "day": "2026-01-05", "order": order}


def as_text(order):
    return f"order {order} was billed at 2026-01-05T10:00:00.{next(serial):03}Z".encode()


def as_binary(order):
    return bytes([0xFF, order])


def invoices(orders, form=as_json):
    return {"invoices": [record(form(order)) for order in orders]}


@pytest.mark.parametrize("form", [as_json, as_text, as_binary])
@pytest.mark.parametrize(
    ("orders", "expected"),
    [([3, 1, 2], "passed"), ([1, 3], "lost"), ([1, 2, 2, 3], "duplicated"), ([1, 1, 3], "lost"), ([], "lost")],
)
def test_records_are_matched_by_their_stable_words(form, orders, expected):
    expectation = Expectation([invoices([1, 2, 3], form), invoices([2, 1, 3], form)])
    assert verdict(expectation, invoices(orders, form)) == expected


def test_the_missing_record_is_named():
    expectation = Expectation([invoices([1, 2, 3]), invoices([1, 2, 3])])
    assert [each.value["order"] for each in expectation.compare(invoices([1, 1, 3])).missing] == [2]


def test_records_without_a_stable_word_are_counted():
    def random_ids(count):
        return {"invoices": [record(f"id{next(serial)}") for _ in range(count)]}

    expectation = Expectation([random_ids(3), random_ids(3)])
    assert [verdict(expectation, random_ids(count)) for count in (2, 3, 4)] == ["lost", "passed", "duplicated"]


def test_a_topic_whose_count_varies_is_not_judged():
    expectation = Expectation([invoices([1, 2]), invoices([1, 2, 3])])
    assert (expectation.varying, verdict(expectation, invoices([]))) == (["invoices"], "passed")


def test_other_records_in_place_of_the_missing_ones_are_no_loss():
    expectation = Expectation([invoices([1, 2, 3]), invoices([1, 2, 3])])
    dead_letter = {"dead": [record("order 2", "dead")]}
    assert verdict(expectation, invoices([1, 3]) | dead_letter, "refused-write") == "passed"
    assert verdict(expectation, invoices([1, 3, 9])) == "unknown"
    assert verdict(expectation, invoices([1, 3]) | dead_letter, "garbage", odd_records=1) == "lost"


@pytest.mark.parametrize("kind", ["tombstone", "aborted-record"])
def test_an_input_offset_that_an_odd_record_has_shifted_is_no_finding(kind):
    def offsets(*numbers):
        return {"invoices": [record({"offset": number}) for number in numbers]}

    expectation = Expectation([offsets(0, 1, 2), offsets(0, 1, 2)])
    assert verdict(expectation, offsets(0, 1, 3), kind, odd_records=1) == "unknown"
    assert verdict(expectation, offsets(0, 1), kind, odd_records=1) == "lost"


def test_fewer_but_larger_batches_are_no_loss():
    def batches(*orders):
        return {"invoices": [record({"orders": each}) for each in orders]}

    expectation = Expectation([batches([1, 2], [3, 4], [5, 6])] * 2)
    assert verdict(expectation, batches([1, 2, 3, 4, 5, 6])) == "unknown"
    assert verdict(expectation, batches([3, 4, 5, 6])) == "lost"


def test_a_loss_is_found_although_it_shifts_sequence_numbers():
    def numbered(*orders):
        return {"invoices": [record({"number": index, "order": each}) for index, each in enumerate(orders)]}

    assert verdict(Expectation([numbered(1, 2, 3)] * 2), numbered(2, 3)) == "lost"


def test_output_for_an_aborted_record_and_crashes():
    expectation = Expectation([invoices([1, 2]), invoices([1, 2])])
    assert verdict(expectation, invoices([1, 1, 2]), "aborted-record", odd_records=1) == "read_aborted"
    assert verdict(expectation, invoices([1, 2]), has_crashed=True) == "crashed"


@pytest.mark.parametrize(
    ("orders", "letter", "has_crashed", "expected"),
    [
        ([1, 3], {"id": 2, "cups": 5}, False, "passed"),
        ([1, 3], {"failed": {"order": 2}}, True, "crashed"),
        ([1, 2, 3], "a write has failed", False, "passed"),
        ([1, 3], "a write has failed", False, "unknown"),
        ([1, 3], "a write has failed", True, "unknown"),
        ([1, 3, 3], "a write has failed", False, "duplicated"),
        ([1, 3], {"payload": '{"id": 2}'}, False, "passed"),
        ([1, 3], {"failedOrderId": 2}, False, "passed"),
        ([1, 3], {"error": "failed after 2 attempts"}, False, "unknown"),
        ([1, 3], {"broker_id": 2}, False, "unknown"),
        ([1, 3], {"attempt": 2}, False, "unknown"),
    ],
)
def test_a_record_in_a_new_topic_stands_only_for_a_record_that_it_names(orders, letter, has_crashed, expected):
    expectation = Expectation([invoices([1, 2, 3]), invoices([1, 2, 3])])
    assert (
        verdict(expectation, invoices(orders) | {"dead": [record(letter, "dead")]}, has_crashed=has_crashed) == expected
    )


def test_a_word_that_several_records_share_does_not_name_one_of_them():
    def statuses(*orders):
        return {"invoices": [record({"order": each, "status": "failed" if each < 103 else "paid"}) for each in orders]}

    alert = {"alerts": [record("a write has failed", "alerts")]}
    assert verdict(Expectation([statuses(101, 102, 103)] * 2), statuses(101, 103) | alert) == "unknown"
    assert verdict(Expectation([statuses(103)] * 2), alert) == "unknown"


def orders(*numbers):
    return [record({"number": each, "item": f"item{each}"}, "orders", f"user{each}") for each in numbers]


ONE_INVOICE = [{"invoices": [record({"total": 12})]}] * 2
TOTALS = [{"invoices": [record({"count": count}, key="all") for count in counts]} for counts in ([1, 2], [2])]


@pytest.mark.parametrize(("clean", "inputs"), [(ONE_INVOICE, orders(7)), (TOTALS, orders(7, 8))])
@pytest.mark.parametrize(
    ("letter", "expected"),
    [
        ({"number": 7, "item": "item7"}, "passed"),
        ({"error": "refused", "payload": '{"number": 7, "item": "item7"}'}, "passed"),
        ({"error": "refused", "user": "user7"}, "passed"),
        ({"error": "an item has failed 7 times"}, "unknown"),
    ],
)
def test_a_dead_letter_that_keeps_an_input_stands_for_a_record_without_marks(clean, inputs, letter, expected):
    assert verdict(Expectation(clean), {"dead": [record(letter, "dead")]}, inputs=inputs) == expected


@pytest.mark.parametrize(("user", "expected"), [("user2", "passed"), ("user3", "unknown")])
def test_a_dead_letter_must_keep_the_input_of_the_missing_record(user, expected):
    def items(*numbers):
        return {"invoices": [record({"item": f"item{each}"}) for each in numbers]}

    output = items(1, 3) | {"dead": [record({"user": user}, "dead")]}
    assert verdict(Expectation([items(1, 2, 3)] * 2), output, inputs=orders(1, 2, 3)) == expected


@pytest.mark.parametrize(
    ("value", "alert"),
    [
        ({"order": 102, "note": "leave a parcel"}, "could not write a record"),
        ({"order": 102, "gift": True}, {"retriable": True}),
        ({"order": 102, "amount": 500}, {"status": 500}),
        ("failed", "a write has failed"),
        ({"order": 2}, {"order_count": 2}),
        ({"order": 2}, "an order has failed after 2 attempts"),
    ],
)
def test_an_alert_that_shares_a_word_with_an_input_is_no_dead_letter(value, alert):
    inputs = [record(value, "orders", "k1"), record("failed", "orders", "k2")]
    assert verdict(Expectation(ONE_INVOICE), {"dead": [record(alert, "dead")]}, inputs=inputs) == "unknown"


def test_one_dead_letter_beside_alerts_does_not_stand_for_several_records():
    clean = [{"invoices": [record({"total": 12})] * 2}] * 2
    first, second, alert = (record(each, "dead") for each in ({"user": "user7"}, {"user": "user8"}, "it has failed"))
    assert verdict(Expectation(clean), {"dead": [first, alert]}, inputs=orders(7, 8)) == "unknown"
    assert verdict(Expectation(clean), {"dead": [first, first]}, inputs=orders(7, 8)) == "unknown"
    assert verdict(Expectation(clean), {"dead": [first, second]}, inputs=orders(7, 8)) == "passed"


@pytest.mark.parametrize("letter", [{"order_id": 2}, {"error": "cannot bill order 2"}])
def test_a_small_id_can_be_named_after_the_input_topic(letter):
    def with_ids(*numbers):
        return {"invoices": [record({"id": each}) for each in numbers]}

    output = with_ids(1, 3) | {"dead": [record(letter, "dead")]}
    assert verdict(Expectation([with_ids(1, 2, 3)] * 2), output, inputs=orders(1, 2, 3)) == "passed"


def test_a_record_that_a_valid_copy_may_have_displaced_is_not_lost():
    shipped = [record({"order": number}) for number in (101, 102)]
    expectation = Expectation([{"invoices": shipped}] * 2)
    sold_out = record({"order": 102}, "sold-out")
    output = {"invoices": [shipped[0], record({"order": 7_000_000})], "sold-out": [sold_out]}
    invalid = Fault("odd-field", "orders", "", bool, 4)
    for fault, expected in (invalid, "lost"), (invalid._replace(second_form=invalid), "unknown"):
        assert judge_output(output_facts(expectation.compare(output), expectation, fault, ())) == expected
