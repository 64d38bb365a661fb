"""The request that a finding marks is the one that has caused it."""

import pytest

from klamm.control.requests.decoding import Request
from klamm.explore.decisive import passing_request, sources_of, storing_request, uncommitted_fetch
from klamm.observations.reader import BatchRow, Content, FetchRow, OffsetRow
from tests.explore.examples import record

LOST = record({"id": 7}, "orders", offset=3)


def request(api, errors=(), **facts):
    vars(content := Content()).update(facts)
    return Request(0, 0, (1, 1), "app", api, [], [], [*errors], content)


def commit(offset, api="OffsetCommit", partition=0, error_code=0):
    return request(api, offsets=[OffsetRow("orders", partition, offset, error_code)], transactional_id="tx")


def resume(offset):
    return commit(offset, "OffsetFetch")


def fetch(offset, end=0, error_code=0):
    return request("Fetch", fetches=[FetchRow("orders", 0, offset, end > 0, error_code, end)])


def anew(request):
    return request._replace(connection=(1, 2))


def end(is_commit, *errors, producer="tx"):
    return request("EndTxn", errors, commits_transaction=is_commit, transactional_id=producer)


TXN = "TxnOffsetCommit"
HISTORIES = {
    "a commit of the record's own offset does not pass it": [fetch(0, 6), commit(3), [commit(4)], commit(6)],
    "another partition": [fetch(0, 6), commit(5, partition=1), [commit(6)]],
    "a refused commit": [fetch(0, 6), commit(6, error_code=25), [commit(6)]],
    "a commit that was held until the kill": [fetch(0, 6), commit(6), resume(2), fetch(2, 6), [commit(6)]],
    "a restart behind the commit": [fetch(0, 6), [commit(6)], resume(6), fetch(6)],
    "a seek back": [fetch(0, 6), commit(6), fetch(3, 6), [commit(4)]],
    "an aborted transaction": [
        fetch(0, 6), commit(4, TXN), end(True, producer="other"), end(True, "INVALID_TXN_STATE"), end(False),
        [commit(5, TXN)], end(True),
    ],
    "a start at the end of the log": [resume(-1), fetch(0, 6), resume(-1), [anew(fetch(6))], commit(7)],
    "a look at the committed offset": [fetch(0, 6), resume(0), fetch(6), [commit(6)]],
    "two groups": [fetch(0, 6), commit(6)._replace(groups=["audit"]), commit(6)._replace(groups=["billing"])],
    "a reset after an error": [resume(0), fetch(0, error_code=1), [fetch(6)], commit(7)],
    "a start that is one too high": [fetch(0, 6), commit(3), resume(3), [fetch(4, 6)], commit(6)],
    "only reading on": [fetch(0, 6), fetch(6), commit(3)],
}  # fmt: skip
"""Requests in their order. The one that has passed offset 3 is in a list."""


@pytest.mark.parametrize("name", HISTORIES)
def test_the_request_that_has_passed_a_lost_record(name):
    requests = [each[0] if isinstance(each, list) else each for each in HISTORIES[name]]
    expected = next((each[0] for each in HISTORIES[name] if isinstance(each, list)), None)
    assert passing_request(requests, LOST) is expected


ORDERS = [record({"id": number, "cups": cups}, "orders", offset=number) for number, cups in ((1, 2), (2, 5), (3, 5))]


@pytest.mark.parametrize(
    ("output", "offsets"),
    [
        ({"order": 3, "cents": 1750}, [3]),
        ({"order": 1, "cups": 2}, [1]),
        ({"order": 2, "cups": 5}, [2]),
        ({"order": 2}, []),  # the id of one order, and the cups of another
        ({"cups": 5}, []),
    ],
)
def test_an_output_is_traced_to_its_input_only_if_their_words_show_it(output, offsets):
    assert [each.offset for each in sources_of([record(output)], ORDERS)] == offsets


def test_a_record_that_has_reached_the_next_service_was_lost_there():
    priced, retried = record({"order": 3}, "priced", timestamp=1), record({"order": 3}, "retries", timestamp=2)
    assert sources_of([record({"order": 1}), record({"order": 3})], ORDERS, [retried, priced]) == [ORDERS[0], retried]


def test_a_fetch_explains_an_aborted_record_only_if_it_reads_uncommitted_ones():
    committed = request("Fetch", fetches=fetch(0, 6).content.fetches, is_read_committed=True)
    requests = [committed, fetch(0), fetch(0, 6)]
    assert uncommitted_fetch(requests, ["orders"]) is requests[2]
    assert uncommitted_fetch(requests, ["refunds"]) is None


def test_the_write_that_has_stored_a_duplicate():
    batches = [("invoices", 0, 9, -1), ("invoices", 1, 9, 0), ("invoices", 0, 2, 0), ("invoices", 0, 2, 2)]
    writes = [request("Produce", batches=[BatchRow(*each)]) for each in batches]
    assert storing_request(writes, record(1, offset=2)) is writes[3]
    assert storing_request(writes, record(1, offset=4)) is None
