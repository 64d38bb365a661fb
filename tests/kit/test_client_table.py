"""How the kit predicts whether a client works, and how a run of the real library corrects that."""

import json
from collections import Counter

import pytest

from compat.clients import uses
from compat.harness.access import Access, accepts_repeated_nonce
from compat.kit import library_runs, text
from compat.kit.case_comparison import CaseResult
from compat.kit.differential.recorded import RecordedKafka
from compat.kit.differential.step import CLOSED, STOPPED, Sent, Step
from compat.kit.findings import ordinary
from compat.kit.findings.allowances import Allowances
from compat.kit.findings.judge import judge
from compat.kit.matrix import Matrix, add_run
from compat.kit.pairs import Pair
from klamm.kproto import errors
from klamm.kproto.apis import APIS
from klamm.server.security.sasl.scram import ScramExchange
from klamm.testing import Cluster

ALL_VERSIONS = {api.name: (api.low, api.high) for api in APIS.values()}
RECORDS, GROUPS = "everyday.produce_and_consume", "everyday.rebalance"
GROUP = "consume in a group"
FINE = {"errorCode": errors.NONE}


def verdict_of(case, *rows):
    """Each row is (api, version, note, the tested server's outcome, Kafka's outcome), about a topic of its own."""
    left, right = [], []
    for number, (api, version, note, ours, theirs) in enumerate(rows, 1):
        sent = Sent("Produce" if api == STOPPED else api, version, None, frozenset([f"topic {number}"]))
        left.append(Step(api, version, note, ours, (), number, sent))
        right.append(Step(sent.api, version, note, theirs, (), number))
    return judge(CaseResult(case, [], [], [], "", Counter(), (left, right)), None)


def cells(use, *cases, advertised=ALL_VERSIONS):
    """Return each client's cell for one use. Each case is its name and its rows."""
    matrix = Matrix()
    for name in (RECORDS, GROUPS, "everyday.idempotence", "everyday.transactions"):
        matrix.add(name, verdict_of(name, ("Heartbeat", 0, "any", FINE, FINE)))
    for name, *rows in cases:
        matrix.add(name, verdict_of(name, *rows))
    return {row["client"]: row["uses"][use] for row in matrix.as_json(advertised)["clients"] if use in row["uses"]}


def with_verdict(verdict, by_client):
    return {client for client, cell in by_client.items() if cell["verdict"] == verdict}


def test_a_failed_setup_request_breaks_only_the_clients_that_send_its_version():
    rounds = [("Produce", version, "a batch", FINE, FINE) for version in (7, 8, 10, 13)]
    shown = cells("produce", (RECORDS, *rounds), ("produce.success", (STOPPED, 9, "", CLOSED, None)))
    assert with_verdict("broken", shown) == {"kafka-python", "sarama"}


def test_a_version_that_was_not_compared_is_judged_by_one_with_the_same_encoding():
    shown = cells("produce", (RECORDS, ("Produce", 3, "a batch", FINE, FINE), ("Produce", 13, "a batch", CLOSED, FINE)))
    assert with_verdict("works", shown) == {"aiokafka", "kafkajs", "kafka-go"}


@pytest.mark.parametrize(("note", "count"), [("the offset for a time between batches", 0), ("the earliest offset", 8)])
def test_a_consumer_does_not_need_the_search_by_time(note, count):
    shown = cells(GROUP, (RECORDS, ("ListOffsets", 1, note, {"offset": -1}, {"offset": 3})))
    assert len(with_verdict("broken", shown)) == count


def test_a_failure_that_depends_on_the_version_of_another_api_breaks_no_client():
    rows = [("SyncGroup", 0, f"syncs, round {number}", outcome, FINE) for number, outcome in enumerate((CLOSED, FINE))]
    assert with_verdict("broken", cells(GROUP, (GROUPS, *rows))) == set()


@pytest.mark.parametrize(("join_version", "grade"), [(0, "unusual"), (2, "serious")])
def test_a_group_that_no_client_would_join_that_way_yields_nothing_serious(join_version, grade):
    served = {key: range(api.low, api.high + 1) for key, api in APIS.items()}
    allowances = Allowances(Pair(None, None, {"": (served, served)}))
    rows = [("JoinGroup", join_version, FINE), ("SyncGroup", 0, {"errorCode": errors.UNKNOWN_MEMBER_ID})]
    left = [
        Step(api, version, "any", outcome, (), number, Sent(api, version, None, frozenset(["group"])))
        for number, (api, version, outcome) in enumerate(rows, 1)
    ]
    right = [step._replace(outcome=FINE) for step in left]
    verdict = judge(CaseResult(GROUPS, [], [], [], "", Counter(), (left, right)), allowances)
    assert [one.grade for one in verdict.findings] == [grade]


def test_a_forgotten_batch_breaks_only_producers_with_several_in_flight():
    row = ("Produce", 7, "a retry of batch 2 of 6", {"errorCode": errors.OUT_OF_ORDER_SEQUENCE_NUMBER}, FINE)
    shown = cells("transactions", ("everyday.five_batches_in_flight", row))
    assert with_verdict("broken", shown) == {"java", "librdkafka", "franz-go"}


def test_a_recorded_batch_concerns_only_its_own_client():
    row = ("Produce", 7, "sarama-1.61.1, codec 0", {"errorCode": errors.CORRUPT_MESSAGE}, FINE)
    assert with_verdict("broken", cells("produce", ("client_batches.stored_as_kafka_stores_them", row))) == {"sarama"}


def test_kafka_go_needs_an_old_join_group_version():
    shown = cells(GROUP, advertised=ALL_VERSIONS | {"JoinGroup": (3, 9)})
    assert {client: cell["missing"] for client, cell in shown.items() if cell["missing"]} == {"kafka-go": ["JoinGroup"]}


def test_a_missing_version_is_named():
    shown = cells(GROUP, advertised=ALL_VERSIONS | {"FindCoordinator": (3, 6)})
    assert text.missing_apis(shown["librdkafka"]) == ["FindCoordinator v0-2"]


def test_franz_go_produces_without_init_producer_id():
    shown = cells("produce", advertised={api: span for api, span in ALL_VERSIONS.items() if api != "InitProducerId"})
    assert with_verdict("not advertised", shown) == {"java", "kafka-python"}


def fetched(*partitions):
    return {"responses": [{"partitions": [{"partitionIndex": index, **row} for index, row in enumerate(partitions)]}]}


EMPTY, FILLED = {"records": ""}, {"records": {"records": [{"offset": 0}]}}


@pytest.mark.parametrize(
    ("api", "ours", "theirs", "grade"),
    [
        ("Fetch", fetched({"records": None}), fetched(EMPTY), "serious"),
        ("Fetch", fetched({"errorCode": 1, "records": None}), fetched({"errorCode": 1, **EMPTY}), "cosmetic"),
        ("Fetch", fetched(FILLED), fetched(FILLED, FILLED), "serious"),
        ("Fetch", fetched(FILLED), fetched(FILLED, EMPTY), "cosmetic"),
        ("SyncGroup", {"protocolType": ""}, {"protocolType": "consumer"}, "serious"),
        ("SyncGroup", {"protocolType": None}, {"protocolType": "consumer"}, "cosmetic"),
    ],
)
def test_a_difference_is_serious_if_any_client_fails_on_it(api, ours, theirs, grade):
    assert [one.grade for one in verdict_of(RECORDS, (api, 5, "any", ours, theirs)).findings] == [grade]


def test_null_records_do_not_break_the_clients_that_tolerate_them():
    shown = cells(GROUP, (RECORDS, ("Fetch", 12, "an empty partition", fetched({"records": None}), fetched(EMPTY))))
    assert with_verdict("broken", shown) == {"librdkafka", "kafka-python", "kafka-go"}
    assert shown["java"]["tolerated"] == ["Fetch/null/records"]


@pytest.mark.parametrize("table", [ordinary._OPTIONAL, ordinary._PIPELINED, ordinary._OCCASIONAL])
def test_each_pattern_matches_an_ordinary_step(table):
    for case in table:
        notes = [step.request for step in RecordedKafka().steps(case, is_guarded=True)[0]]
        assert any(ordinary._is_listed(table, case, note) and ordinary.is_ordinary(case, note) for note in notes), case


@pytest.mark.parametrize(
    ("note", "ours", "outcome", "verdict"),
    [
        ("the first batch", CLOSED, "passed", "works"),
        ("a retry of the second batch", CLOSED, "passed", "broken"),
        ("the first batch", {**FINE, "baseOffset": 7}, "passed", "broken"),
        ("the first batch", CLOSED, "timed out", "broken"),
        ("the first batch", FINE, "failed", "broken"),
        ("the first batch", FINE, "timed out", "not tested"),
        ("the first batch", FINE, "not run", "works"),
    ],
)
def test_a_run_corrects_only_what_it_can_show(note, ours, outcome, verdict):
    cell = cells("produce", ("everyday.idempotence", ("Produce", 13, note, ours, FINE)))["java"]
    predicted = cell["verdict"]
    add_run(cell, {"outcome": outcome, "detail": ""})
    assert (cell["verdict"], cell["predicted"]) == (verdict, predicted)


@pytest.mark.parametrize(
    ("status", "outcome"), [(None, "timed out"), (uses.TIMEOUT_STATUS, "timed out"), (-11, "failed")]
)
def test_a_hang_or_crash_affects_only_the_unfinished_uses(status, outcome):
    events = [{"use": "a", "step": "one"}, {"use": "b", "step": "two"}, {"use": "a", "outcome": "passed"}]
    results = library_runs.outcomes("abc", "\n".join(["a library's own line", *map(json.dumps, events)]), "", status)
    assert [result["outcome"] for result in results.values()] == ["passed", outcome, "not run"]


@pytest.mark.parametrize(("error", "outcome"), [(TimeoutError("slow"), "timed out"), (ValueError("wrong"), "failed")])
def test_a_wait_that_times_out_does_not_blame_the_server(capsys, error, outcome):
    class Client:
        def producer(self, *arguments, **options):
            raise error

    uses._Use(Client(), uses.Order("", {}, "", False, {"produce": "topic"}, 0), "produce").run()
    assert library_runs.outcomes(["produce"], capsys.readouterr().out, "", 0)["produce"]["outcome"] == outcome


@pytest.mark.parametrize("is_lenient", [False, True])
def test_the_scram_login_of_an_old_librdkafka(monkeypatch, is_lenient):
    finish = ScramExchange._finish

    def with_any_nonce(exchange, message, credential):
        nonce = message.split(",")[1].removeprefix("r=")
        assert nonce.endswith(exchange._nonce) and nonce != exchange._nonce
        exchange._nonce = nonce
        return finish(exchange, message, credential)

    if is_lenient:
        monkeypatch.setattr(ScramExchange, "_finish", with_any_nonce)
    with Cluster(secure="scram") as cluster:
        config = cluster.client_config
        access = Access(None, config["sasl.mechanism"], config["sasl.username"], config["sasl.password"])
        assert accepts_repeated_nonce(cluster.bootstrap_servers, access) is is_lenient
        assert accepts_repeated_nonce(cluster.bootstrap_servers, access._replace(mechanism="PLAIN")) is None
