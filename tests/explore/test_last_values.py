"""Running totals are judged by the last value of each key, because an application may merge their updates."""

import itertools

import pytest

from klamm.explore.outputs import Expectation
from tests.explore.examples import record, verdict

clock = itertools.count(1_700_000_000_000, 37)
ALL = "ann=1 bob=2 ann=4 bob=7 ann=9"


def as_json(total):
    return {"total": total, "at": next(clock), "day": "2026-01-05"}


def as_long(total):
    return total.to_bytes(8)


def totals(updates, form=as_json):
    pairs = (each.split("=") for each in updates.split())
    return {"totals": [record(form(int(total)), "totals", key.encode()) for key, total in pairs]}


@pytest.mark.parametrize("form", [as_json, as_long, int])
@pytest.mark.parametrize(
    ("updates", "expected"),
    [
        (ALL, "passed"),
        ("bob=7 ann=9", "passed"),
        ("ann=5 bob=7 ann=9", "passed"),  # a total on the way that no clean run has
        ("bob=7 ann=4", "lost"),
        ("bob=7 ann=8", "lost"),
        ("ann=9", "lost"),
        ("bob=7 ann=9 ann=14", "duplicated"),
        ("bob=5 ann=14", "lost"),
    ],
)
def test_only_the_last_value_counts_if_updates_are_merged(form, updates, expected):
    expectation = Expectation([totals(ALL, form), totals("ann=4 bob=7 ann=9", form)])
    assert expectation.merged == ["totals"]
    assert verdict(expectation, totals(updates, form)) == expected


@pytest.mark.parametrize("form", [as_json, as_long])
@pytest.mark.parametrize(
    ("updates", "expected"),
    [
        (ALL, "passed"),
        ("ann=1 bob=2 ann=3 bob=5 ann=8", "lost"),  # it has forgotten its totals after two records
        ("ann=1 bob=2 ann=4 ann=7 bob=7 ann=12", "duplicated"),
    ],
)
def test_a_total_is_wrong_although_each_input_has_its_record(form, updates, expected):
    assert verdict(Expectation([totals(ALL, form), totals(ALL, form)]), totals(updates, form)) == expected


@pytest.mark.parametrize(
    ("clean", "updates", "kind", "expected"),
    [
        ("bob=7 ann=9", "ann=1 bob=2 bob=7 ann=9", "kill-after-write", "passed"),
        ("bob=7 ann=9", "ann=1 bob=2 bob=7 ann=9", "aborted-record", "passed"),
        (ALL, "bob=7 ann=9", "kill-after-write", "unknown"),  # merged or lost: klamm cannot tell
        (ALL, "bob=7 ann=8", "kill-after-write", "lost"),
        (ALL, f"{ALL} ann=14", "kill-after-write", "duplicated"),
    ],
)
def test_kafka_streams_may_merge_other_updates_than_in_its_clean_runs(clean, updates, kind, expected):
    expectation = Expectation([totals(clean, as_long)] * 2, may_merge=True)
    assert verdict(expectation, totals(updates, as_long), kind, odd_records=kind == "aborted-record") == expected


def test_a_balance_that_also_falls_is_wrong_but_not_called_lost():
    expectation = Expectation([totals("ann=5 ann=2 ann=6"), totals("ann=2 ann=6")])
    assert verdict(expectation, totals("ann=3")) == "wrong_value"


def test_a_date_that_changes_after_the_clean_runs_is_no_wrong_value():
    expectation = Expectation([totals(ALL), totals("ann=4 bob=7 ann=9")])
    assert verdict(expectation, totals(ALL, lambda total: as_json(total) | {"day": "2026-01-06"})) == "passed"


def test_heartbeats_are_no_totals():
    def heartbeats(count):
        return {"ticks": [record({"at": next(clock)}, "ticks", b"alive") for _ in range(count)]}

    expectation = Expectation([heartbeats(3), heartbeats(4)])
    assert (expectation.merged, expectation.varying) == ([], ["ticks"])


def keyed(*rows):
    return {"totals": [record(value, "totals", key.encode()) for key, value in rows]}


@pytest.mark.parametrize("may_merge", [False, True])
def test_a_latest_id_that_ends_lower_in_another_order_is_no_loss(may_merge):
    def counted(*ids):
        return keyed(*(("all", {"count": count, "last_order": each}) for count, each in enumerate(ids, 1)))

    expectation = Expectation([counted(11, 12, 13, 14)] * 2, may_merge=may_merge)
    assert verdict(expectation, counted(11, 12, 14, 13)) == ("wrong_value" if may_merge else "unknown")


def test_a_counter_of_the_process_that_begins_anew_is_no_loss():
    def sent(*counts):
        return keyed(*(("ab"[n % 2], {"order": f"o{n}", "bytes_sent": each}) for n, each in enumerate(counts)))

    assert verdict(Expectation([sent(30, 61, 95, 120)] * 2), sent(30, 61, 34, 59)) == "unknown"


def test_a_forgotten_total_is_lost_although_all_items_have_arrived():
    items = ["900001", "900002", "900003", "900004"]

    def summed(*sums):
        return keyed(*(("all", {"item": int(item), "total": each}) for item, each in zip(items, sums, strict=True)))

    assert verdict(Expectation([summed(1, 2, 3, 4)] * 2, items), summed(1, 2, 1, 2)) == "lost"


def test_a_surplus_record_does_not_pass():
    def unkeyed(count):
        return {"totals": [record({"total": each}, "totals") for each in range(count)]}

    assert (
        verdict(Expectation([unkeyed(4)] * 2), {"totals": [*unkeyed(4)["totals"], record({"total": 9}, "totals")]})
        == "unknown"
    )
