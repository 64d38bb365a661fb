"""The checker reports each kind of broken guarantee, and no unknown outcome."""

import pytest

from compat.history.anomalies import Kind
from compat.history.checker import Checker, check_committed
from compat.history.ledger import Ledger, make_value, now, parse_value


def written(count=6):
    """Return a ledger with acknowledged records on two partitions, and the log of a correct broker."""
    ledger = Ledger(2)
    for number in range(count):
        ledger.acknowledge("p", ledger.send("p", number % 2), number % 2, number // 2)
    return ledger, [(number % 2, number // 2, make_value("p", number)) for number in range(count)]


def anomalies(ledger, log):
    checker = Checker(ledger, "the reader")
    checker.read(log)
    checker.check_found(checker.unread())
    return {*ledger.anomaly_counts}


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        (lambda log: log, set()),
        (lambda log: log[:-1], {Kind.LOST_WRITE}),
        (lambda log: log[:2] + log[3:], {Kind.LOST_WRITE}),
        (lambda log: [*log, (0, 3, log[0][2])], {Kind.DUPLICATE_WRITE}),
        (lambda log: [(0, 0, log[2][2]), log[1], (0, 1, log[0][2]), *log[3:]],
         {Kind.REORDERED_WRITE, Kind.WRONG_OFFSET}),
        (lambda log: [*log[:-1], (1, 9, log[-1][2])], {Kind.WRONG_OFFSET}),
        (lambda log: [(0, 0, log[0][2][:-1] + b"?"), *log[1:]], {Kind.INVENTED_RECORD, Kind.LOST_WRITE}),
        (lambda log: [*log, (0, 3, make_value("p", 6))], {Kind.INVENTED_RECORD}),
        (lambda log: [*log, (0, 3, None)], {Kind.INVENTED_RECORD}),
    ],
    ids=["correct", "end", "hole", "twice", "swapped", "moved", "damaged", "never-sent", "null"],
)  # fmt: skip
def test_a_changed_log(change, expected):
    ledger, log = written()
    assert anomalies(ledger, change(log)) == expected


def test_a_loss_is_explained_by_what_was_sent_acknowledged_and_read():
    ledger, log = written(2)
    ledger.outages.append(now("the server restarted"))
    ledger.acknowledge("q", ledger.send("q", 1), 1, None)
    anomalies(ledger, [log[0], (1, 0, make_value("q", 0))])
    assert [each.text for each in ledger.anomalies[0].history] == [
        "p sent its record 1 to partition 1",
        "the server acknowledged record 1 of p at offset 0 in partition 1",
        "the server restarted",
        "the reader read record 0 of q at offset 0 in partition 1",
        "the reader has read partition 1 up to offset 1, without record 1 of p",
    ]


@pytest.mark.parametrize("is_stored", [False, True])
def test_a_write_without_a_response_may_be_missing_or_late(is_stored):
    ledger = Ledger(1)
    ledger.send("p", 0)
    ledger.acknowledge("p", ledger.send("p", 0), 0, 0)
    assert anomalies(ledger, [(0, 0, make_value("p", 1)), (0, 1, make_value("p", 0))][: 1 + is_stored]) == set()


def test_a_record_that_was_read_or_acknowledged_without_an_offset_must_stay():
    read, acknowledged = Ledger(1), Ledger(1)
    assert anomalies(read, [(0, 0, make_value("p", read.send("p", 0)))]) == set()
    acknowledged.acknowledge("p", acknowledged.send("p", 0), 0, None)
    assert anomalies(read, []) == anomalies(acknowledged, []) == {Kind.LOST_WRITE}


def test_contradicting_acknowledgements():
    ledger, _ = written()
    ledger.acknowledge("p", ledger.send("p", 0), 0, 0)
    ledger.acknowledge("p", 1, 1, 7)
    assert {*ledger.anomaly_counts} == {Kind.REUSED_OFFSET, Kind.WRONG_OFFSET}


@pytest.mark.parametrize(
    ("state", "visible", "has_offset", "expected"),
    [
        ("open", 0, False, set()),
        ("open", 1, False, {Kind.ABORTED_READ}),
        ("open", 0, True, {Kind.ABORTED_READ}),
        ("unknown", 0, False, set()),
        ("unknown", 2, True, set()),
        ("unknown", 1, True, {Kind.PARTIAL_TRANSACTION}),
        ("unknown", 0, True, {Kind.LOST_WRITE}),
        ("unknown", 2, False, {Kind.LOST_COMMIT}),
        ("committed", 2, True, set()),
        ("committed", 0, False, {Kind.LOST_WRITE, Kind.LOST_COMMIT}),
    ],
)
def test_a_transaction_is_visible_wholly_or_not_at_all(state, visible, has_offset, expected):
    ledger = Ledger(2)
    transaction = ledger.begin("p")
    for partition in range(2):
        ledger.acknowledge("p", ledger.send("p", partition, transaction), partition, 0)
    ledger.attempt_commit("g", {0: 1}, transaction)
    transaction.may_be_visible = state != "open"
    if state == "committed":
        ledger.promise(transaction, now("acknowledged"))
    log, stored = [(each, 0, make_value("p", each)) for each in range(visible)], {0: 1} if has_offset else {}
    check_committed(ledger, "g", ledger.committed("g"), stored)
    anomalies(ledger, log)
    check_committed(ledger, "g", ledger.committed("g"), stored)
    assert {*ledger.anomaly_counts} == expected


@pytest.mark.parametrize(
    ("stored", "expected"),
    [
        ({0: 3}, set()),
        ({0: 4}, set()),  # it has got no response yet
        ({0: 2}, set()),  # it has got no response, and may have arrived late
        ({0: 1}, {Kind.LOST_COMMIT}),
        ({}, {Kind.LOST_COMMIT}),
        ({0: 5}, {Kind.INVENTED_COMMIT}),
        ({0: 3, 1: 3}, {Kind.INVENTED_COMMIT}),
    ],
)
def test_committed_offsets(stored, expected):
    ledger = Ledger(2)
    for offset in range(1, 5):
        ledger.attempt_commit("g", {0: offset})
    ledger.commit("g", {0: 1})
    ledger.doubt_commit("g", {0: 2})
    ledger.commit("g", {0: 3})
    check_committed(ledger, "g", ledger.committed("g"), stored)
    assert {*ledger.anomaly_counts} == expected


def test_a_value_names_its_record():
    assert parse_value(make_value("kafka-python", 12345)) == ("kafka-python", 12345)
    assert parse_value(b"p x ") is parse_value(b"p " + b"1" * 5000 + b" ") is None
