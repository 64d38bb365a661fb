"""The table of faults fits the shape of an application, and names what it cannot try."""

import json
import sqlite3
import uuid

import pytest

from klamm.explore.faults import plan
from klamm.explore.faults.odd_fields import copies_of, incomplete_copies
from klamm.explore.options import Options
from klamm.explore.relay import Exchange
from klamm.explore.traffic import Protocol, Traffic, traffic_of
from tests.explore.examples import BILLING, COMMAND

PRODUCER = BILLING._replace(inputs=[], committed=[], groups={}, commit_count=0, is_member=False)
AT_WRITES = {
    "refused-write",
    "lost-response",
    "kill-before-write",
    "kill-after-write",
    "graceful-stop",
    "replicas-down",
    "no-leader",
    "stop-without-leader",
}
OUTAGES = {"broker-down", "broker-restart", "leader-change", "broker-removed"}


def planned(behaviour=BILLING, options=None, **abilities):
    """Return the names of the usual and of the deeper faults, and the remedy of each gap."""
    usual, deeper, gaps = plan(behaviour, COMMAND._replace(**abilities), options or Options())
    names = [each.name for each in usual + deeper]
    assert len(names) == len({*names})
    return {*names[: len(usual)]}, {*names[len(usual) :]}, {each.subject: each.remedy for each in gaps}


def at(target, kinds):
    return {f"{kind}:{target}" for kind in kinds}


def test_a_service_gets_the_usual_faults_and_has_no_gap():
    usual, deeper, gaps = planned(BILLING._replace(is_transactional=True))
    assert usual >= at("invoices", [*AT_WRITES, "rebalance-at-write"]) | OUTAGES
    assert usual >= {"kill-before-commit", "kill-after-commit", "rebalance-at-commit", "transaction-timeout"}
    assert usual >= at("orders", ["tombstone", "garbage", "aborted-record", "markers-and-gaps", "offset-out-of-range"])
    assert usual >= {"second-member", "refused-write:invoices@later", "kill-after-commit@last"}
    assert {name.partition("@")[2] for name in deeper} == {"2", "3"}  # it has written and committed three times
    assert gaps == {}


def test_a_producer_with_input_is_killed_and_stopped():
    usual, _, gaps = planned(PRODUCER, own_inputs=[], later_writes=[])
    assert (usual, gaps) == (at("invoices", AT_WRITES) | OUTAGES, {})


def test_a_producer_without_input_may_pass_a_failure_on_to_its_caller():
    usual, _, gaps = planned(PRODUCER, own_inputs=[], later_writes=[], can_repeat_input=False)
    assert usual == {"lost-response:invoices"}
    assert gaps.keys() == at("invoices", AT_WRITES - {"lost-response"}) | OUTAGES
    assert all("--input" in remedy for remedy in gaps.values())


def test_a_retry_topic_gets_the_faults_at_writes_and_commits_and_a_changelog_only_two():
    between = ["retries", "shop-sums-changelog"]
    behaviour = BILLING._replace(written=["invoices", *between], internal=between, committed=["orders", "retries"])
    usual, _, gaps = planned(behaviour)
    expected = at("retries", [*AT_WRITES, "rebalance-at-write", "kill-before-commit", "kill-after-commit"])
    expected |= {"refused-write-and-commit:retries"}
    assert {name for name in usual if "retries" in name} == expected
    assert {name for name in usual if "sums" in name} == at(between[1], ["refused-write", "kill-before-write"])
    assert "KLAMM_STATE_DIR" in gaps["empty-disk"]
    assert "empty-disk" in planned(behaviour, has_state=True)[0]


def test_a_function_under_pytest_gets_no_signals():
    usual, deeper, gaps = planned(is_test=True, can_kill=False, holds_back=False, later_writes=[], brokers=1)
    assert not [name for name in usual | deeper if name.startswith(("kill", "graceful"))]
    assert usual >= {"refused-write:invoices", "rebalance-at-commit", "garbage:orders", "broker-down"}
    assert gaps.keys() == {"signals", "second-member", "fenced-member", "leader-change", "broker-removed"}


def test_a_dependency_gets_faults_only_if_the_application_uses_it():
    options = Options(dependencies={"db": ("localhost", 5432), "cache": ("localhost", 6379)})
    usual, _, gaps = planned(options=options, traffic={"db": Traffic(1), "cache": Traffic(0)})
    kinds = ["dependency-down", "dependency-stall", "cut-request", "cut-response"]
    assert usual - planned()[0] == at("db", [*kinds, "kill-before-request", "kill-after-request"])
    assert gaps == {"dependency-down:cache": "Give it {cache} as the address."}


def test_compaction_needs_keys():
    usual, _, gaps = planned(BILLING._replace(samples={"orders": {"key": None}}))
    assert planned()[0] - usual == gaps.keys() == {"compacted-batch:orders"}


def test_each_write_and_request_of_one_record_fails_by_default():
    options = Options(input="send", items=3, dependencies={"db": ("localhost", 5432)})
    behaviour = BILLING._replace(write_counts={"invoices": 6})
    faults = plan(behaviour, COMMAND._replace(traffic={"db": Traffic(3)}), options)
    usual, deeper = ({each.name for each in part} for part in (faults.usual, faults.deeper))
    assert {"refused-write:invoices@2", "cut-request:db@2", "cut-request:db@3"} <= usual - deeper
    assert {"refused-write:invoices@3", "cut-request:db@4"} <= deeper - usual


def test_concurrent_items_need_a_command_that_sends_several():
    assert "concurrent-items" in planned(options=Options(input="send"))[0] - planned()[0]
    assert planned(options=Options(input="send", items=2))[2]["concurrent-items"] == "Raise --items."


def test_under_pytest_an_endless_topic_gets_faults_if_it_is_the_only_output():
    options = Options(ignored=["ticks"])
    assert "lost-response:ticks" in planned(PRODUCER._replace(written=[]), options, is_test=True)[0]
    assert "lost-response:ticks" not in planned(PRODUCER, options, is_test=True)[0]


def test_kafka_refuses_only_writes_with_acks_all_for_lack_of_replicas():
    assert planned()[0] - planned(BILLING._replace(replicated=[]))[0] == {"replicas-down:invoices"}


def test_a_transaction_without_offsets_gets_no_kill_because_it_may_be_the_tests_own():
    usual, deeper, _ = planned(BILLING._replace(committed=[], is_transactional=True), is_test=True)
    assert not any(name.startswith("kill-before-commit") for name in usual | deeper)


def test_one_partition_is_refused_only_if_the_application_writes_several():
    several = BILLING._replace(partitions={"invoices": [0, 2, 3]})
    assert planned(several)[0] - planned()[0] == {"refused-partition:invoices-0", "refused-partition:invoices-2"}
    batches = BILLING._replace(partitions={"invoices": [0]}, batched=["invoices"])
    assert planned(batches)[2] == {"refused-partition:invoices-0": "Create the topic with two."}


def at_the_database(traffic, **options):
    """Return the usual faults at a dependency, and the gaps of those that need a budget."""
    options = Options(dependencies={"db": ("localhost", 5432)}, **options)
    faults = plan(BILLING, COMMAND._replace(traffic={"db": traffic}), options)
    usual = {each.name: each for each in faults.usual if each.target == "db"}
    return usual, {each.limit.subject for each in faults.deeper if each.limit} | {each.subject for each in faults.gaps}


def test_each_request_of_a_long_transaction_fails_or_is_a_gap():
    usual, gaps = at_the_database(Traffic(8, 16))
    cut = {name.partition("@")[2] for name in usual if name.startswith("cut-request")}
    assert (cut, gaps) == ({"", "1", "2", "3", "4", "5", "6", "7", "16"}, set())
    assert {name.partition(":")[0] for name in usual if "@" in name} == {"cut-request"}
    assert at_the_database(Traffic(12, 24))[1] == {"requests:db"}
    usual, gaps = at_the_database(Traffic(8, 16, is_polled=True))
    assert "cut-request:db@6" not in usual and gaps == {"requests:db"}


def test_only_plain_http_gets_an_error_status():
    assert {"error-status:db", "error-status:db@1"} <= at_the_database(Traffic(2, protocol=Protocol.HTTP_1))[0].keys()
    for protocol, expected in (Protocol.TLS_OR_HTTP_2, {"error-status:db"}), (Protocol.OTHER, set()):
        usual, gaps = at_the_database(Traffic(2, protocol=protocol))
        assert "error-status:db" not in usual and gaps == expected


@pytest.mark.parametrize(
    ("first_request", "times_ms", "expected"),
    [
        (b"POST /charges HTTP/1.1\r\nHost", [0, 1000, 1010], Traffic(1, 2, protocol=Protocol.HTTP_1)),
        (b"\x16\x03\x01", [0, 1000, 1010, 1020, 1030], Traffic(2, 4, protocol=Protocol.TLS_OR_HTTP_2)),
        (b"GET key\r\n", [0, 1000, 3000], Traffic(1, 2, is_polled=True)),
    ],
)
def test_the_traffic_shows_the_requests_for_a_record_and_any_polling(first_request, times_ms, expected):
    exchanges = [Exchange(time_ms, time_ms + 1, first_request) for time_ms in times_ms]
    assert traffic_of(exchanges, since_ms=1000, records=2, progressed_ms=1100) == expected


def test_work_without_a_group_gets_a_second_instance():
    assert planned(works_without_group=True)[0] - planned()[0] == {"second-instance"}
    assert "second-instance" in planned(works_without_group=True, holds_back=False)[2]


def test_each_field_of_a_json_object_is_invalid_once():
    assert copies_of(b'{"id": 1, "by": {"name": "ann"}}').invalid == [
        b'{"id": "zzz", "by": {"name": "ann"}}',
        b'{"id": 1, "by": {"name": "zzz"}}',
    ]
    assert [list(copies_of(value).invalid) for value in (None, b"\xff", b"[1]")] == [[], [], []]


def test_each_field_has_a_value_that_passes_a_validator_but_not_a_database():
    ann = "6f1c2a52-8a0e-4c53-9d6b-0d5c1f3e7a11"
    order = {"orderId": "order-1", "name": "ann", "user": ann, "items": [{"cups": 1}]}
    database = sqlite3.connect(":memory:")
    database.execute(
        f"""CREATE TABLE orders (id PRIMARY KEY CONSTRAINT id CHECK (length(id) <= 255),
            name CONSTRAINT name CHECK (length(name) <= 255), user CONSTRAINT user CHECK (user = '{ann}'),
            cups CONSTRAINT cups CHECK (cups < 2147483648))"""
    )
    refused = []
    for copy in [order, *map(json.loads, copies_of(json.dumps(order).encode()).unstorable)]:
        try:
            row = (copy["orderId"], copy["name"], str(uuid.UUID(copy["user"])), int(copy["items"][0]["cups"]))
        except (ValueError, TypeError):
            continue
        if not database.execute("SELECT 1 FROM orders WHERE id = ?", row[:1]).fetchone():
            try:
                database.execute("INSERT INTO orders VALUES (?, ?, ?, ?)", row)
            except sqlite3.IntegrityError as error:
                refused.append(str(error).rpartition(" ")[2])
    database.close()
    assert refused == ["id", "name", "user", "cups"]


def test_the_fields_and_values_that_get_no_odd_copy_are_gaps():
    wide = json.dumps({f"field{number}": number for number in range(13)}).encode()
    assert [*planned(BILLING._replace(first_values={"orders": wide}))[2]] == ["fields:orders"]
    assert [*planned(BILLING._replace(first_values={"orders": b"plain"}))[2]] == ["odd-field:orders"]


def test_each_incomplete_copy_lacks_one_field_and_has_its_own_id():
    order = {"id": 1, "user": {"name": "ann", "city": "Ulm"}, "tags": {}}
    assert list(map(json.loads, incomplete_copies(json.dumps(order).encode()))) == [
        {"user": order["user"], "tags": {}},
        {"id": 7_000_001, "tags": {}},
        {"id": 7_000_002, "user": {"city": "Ulm"}, "tags": {}},
        {"id": 7_000_003, "user": {"name": "ann"}, "tags": {}},
        {"id": 7_000_004, "user": order["user"]},
    ]
    assert len(incomplete_copies(json.dumps(dict.fromkeys(range(99))).encode())) == 12
    for value in (None, b"plain", b"[1]", b"{}", b'{"a":' * 100_000):
        assert incomplete_copies(value) == []


def test_a_commit_that_comes_later_than_a_write_can_be_held_is_a_gap():
    assert [*planned(BILLING._replace(commit_delay_s=30))[2]] == ["early-commits"]


def test_the_commits_in_a_retry_topic_beside_changelogs_and_those_of_another_group_are_not_forgotten():
    between = ["a-changelog", "b-changelog", "c-changelog", "retries"]
    behaviour = BILLING._replace(written=["invoices", *between], internal=between, committed=["orders", "retries"])
    assert "kill-before-commit:retries" in planned(behaviour)[0]
    topics = ["orders", "refunds"]
    behaviour = BILLING._replace(inputs=topics, committed=topics, groups={topic: [topic] for topic in topics})
    behaviour = behaviour._replace(samples={topic: {"key": b"ann"} for topic in topics})
    deeper = plan(behaviour, COMMAND, Options()).deeper
    assert {each.limit.subject for each in deeper if each.limit} == {"commits:refunds"}
