"""The workload finds each kind of bug, and blames no server that is slow or lacks a feature.

The server is klamm. A bug is a function that changes its requests or responses on their way.
"""

import json
import re
import time
from xml.etree import ElementTree

import pytest

from compat.harness.targets import KlammTarget
from compat.kit.guard.rules import api_of, structs
from compat.kit.workload import checks, classic_members, load
from compat.kit.workload.planted_bugs import SETTINGS, WAITS, bug_in, with_fields
from compat.kit.workload.schedule import Schedule
from klamm.kproto import errors, records

succeed = with_fields(error_code=0)


@bug_in("Produce", every=7)
def acknowledges_without_storing(request):
    request.acks = 7
    return succeed


@bug_in("Produce")
def ignores_sequence_numbers(request):
    for row in request.topic_data[0].partition_data:
        row.records = bytes(records.build_batch(records.iter_records(next(records.batches(row.records)))))


@bug_in("Produce", every=20)
def rejects_a_retry(request):
    return with_fields(error_code=errors.OUT_OF_ORDER_SEQUENCE_NUMBER)


@bug_in("InitProducerId")
def has_one_producer_id(request):
    return with_fields(producer_id=0)


@bug_in("Fetch")
def hides_no_aborted_records(request):
    return with_fields(aborted_transactions=[])


@bug_in("Fetch")
def keeps_records_back(request):
    rows = [row for row in structs(request) if getattr(row, "fetch_offset", 0) > 0]
    return with_fields(records=b"") if rows or request.session_epoch > 0 else None


@bug_in("EndTxn", every=3)
def aborts_in_place_of_a_commit(request):
    request.committed = False


@bug_in("OffsetCommit", every=5)
def forgets_a_commit(request):
    request.group_id += "-other"


@bug_in("OffsetCommit")
def accepts_any_commit(request):
    return succeed


@bug_in("SyncGroup")
def gives_everyone_the_same_partitions(request):
    for row in request.assignments:
        row.assignment = request.assignments[0].assignment


@bug_in("EndTxn")
def fences_no_commit(request):
    def change(response):
        if response.error_code in (errors.PRODUCER_FENCED, errors.INVALID_PRODUCER_EPOCH):
            response.error_code = errors.NONE

    return change


@bug_in("Heartbeat", every=4)
def expels_live_members(request):
    return with_fields(error_code=errors.UNKNOWN_MEMBER_ID)


@bug_in("InitProducerId")
def has_no_transaction_timeout(request):
    request.transaction_timeout_ms = 900_000


@bug_in("JoinGroup")
def has_no_session_timeout(request):
    request.session_timeout_ms = 600_000


@pytest.mark.parametrize(
    ("bug", "check", "cause"),
    [
        (acknowledges_without_storing, "writes", "lost-write"),
        (keeps_records_back, "writes", "blocked-reader"),
        (ignores_sequence_numbers, "idempotence", "duplicate-write"),
        (rejects_a_retry, "idempotence", "rejected-request"),
        (has_one_producer_id, "idempotence", "reused-producer-id"),
        (hides_no_aborted_records, "transactions", "aborted-read"),
        (aborts_in_place_of_a_commit, "transactions", "lost-write"),
        (fences_no_commit, "transactions", "unfenced-producer"),
        (forgets_a_commit, "offsets", "lost-commit"),
        (accepts_any_commit, "groups", "stale-commit"),
        (gives_everyone_the_same_partitions, "groups", "two-owners"),
        (has_no_transaction_timeout, "dead_producers", "stuck-transaction"),
        (expels_live_members, "dead_members", "rejected-request"),
        (has_no_session_timeout, "dead_members", "stuck-member"),
    ],
)
def test_a_bug_is_a_serious_cause_with_a_history(run, plant, capsys, bug, check, cause):
    plant(bug)
    status, report = run(f"load.{check}")
    found = {each["id"]: each for each in report["causes"]}[f"load/{cause}"]
    assert (status, found["grade"], found["cases"]) == (1, "serious", [f"load.{check}"])
    assert 2 <= len(found["history"]) <= 16
    if cause == "blocked-reader":
        assert "partition_max_bytes=" in found["history"][-1]
    assert found["history"][0] in capsys.readouterr().out


def test_a_correct_server_passes_all_checks_and_keeps_nothing(run, cluster, capsys):
    status, report = run("load", timeout_s=20)
    results = {row["check"]: row["reason"] or row["result"] for row in report["workload"]["checks"]}
    assert results.pop("load.leader_epochs") == load.NO_RESTART
    assert (status, {*results.values()}) == (0, {"passed"})
    assert "Durability and leader changes were not tested" in capsys.readouterr().out
    assert not [name for name in cluster.topics() if name.startswith("kit-")]


@bug_in("Produce", "Fetch", "EndTxn")
def is_slow(request):
    time.sleep(0.05)


def test_a_slow_server_gets_the_time_for_its_rounds(run, plant):
    plant(is_slow)
    status, report = run("load.transactions", timeout_s=20)
    assert (status, report["workload"]["checks"][0]["result"]) == (0, "passed")


@bug_in("EndTxn")
def cannot_end_a_transaction(request):
    return with_fields(error_code=errors.UNKNOWN_SERVER_ERROR)


def test_a_check_that_cannot_finish_is_not_tested_and_nothing_that_needs_it_works(run, plant):
    plant(cannot_end_a_transaction)
    _, report = run("load.transactions", "--only", "load.writes")
    assert [row["result"] for row in report["workload"]["checks"]] == ["passed", "not tested"]
    assert "EndTxn failed with UNKNOWN_SERVER_ERROR" in report["workload"]["checks"][1]["reason"]
    assert report["causes"] == []


@bug_in("SyncGroup")
def assigns_nothing(request):
    return with_fields(assignment=b"")


@pytest.mark.parametrize("check", ["load.groups", "load.dead_members"])
def test_a_group_without_assignments_is_not_tested(run, plant, check):
    plant(assigns_nothing)
    row = run(check)[1]["workload"]["checks"][0]
    assert row["result"] == "not tested"


@pytest.mark.parametrize("sync_error", [errors.NONE, pytest.param(errors.REBALANCE_IN_PROGRESS, marks=WAITS)])
def test_a_dead_leader_is_found_on_a_server_that_makes_no_follower_wait(run, plant, monkeypatch, sync_error):
    """The survivor's requests return at once, but the dead member stays the leader and so assigns nothing."""
    leaders = []

    @bug_in("JoinGroup", "SyncGroup")
    def keeps_the_dead_leader(request):
        if api_of(request) == "SyncGroup":
            leaders.append(request.member_id)
            return with_fields(error_code=sync_error) if request.member_id != leaders[0] else None
        return with_fields(leader=leaders[0], members=[]) if leaders else None

    def one_pair(scene):
        dying = classic_members.DyingMember(scene, classic_members.Death.BEFORE_JOIN)
        return [dying, classic_members.Survivor(scene, dying)]

    monkeypatch.setitem(
        checks.CHECKS, "load.dead_members", checks.CHECKS["load.dead_members"]._replace(clients=one_pair)
    )
    pauses = []
    pause = Schedule.pause

    def noted_pause(schedule, duration_s):
        pauses.append(duration_s)
        pause(schedule, duration_s)

    monkeypatch.setattr(Schedule, "pause", noted_pause)
    plant(keeps_the_dead_leader)
    row = run("load.dead_members")[1]["workload"]["checks"][0]
    assert (row["reason"], row["causes"]) == ("", ["load/stuck-member"])
    if not sync_error:
        assert classic_members._SESSIONS_S[0] / 3 in pauses, "a follower must leave a slow leader time to assign"


def test_a_server_that_crashes_under_load_fails_the_run(run, plant):
    with KlammTarget(SETTINGS) as target:
        plant(bug_in("Produce", every=20)(lambda request: target.kill()))
        status, report = run("load.writes", "--disposable", address=target.bootstrap)
    assert (status, [each["id"] for each in report["causes"]]) == (1, ["server/gone"])
    assert re.search(r"got no response, oldest first: \w+ v\d", report["causes"][0]["effect"])


def test_an_anomaly_breaks_the_features_and_clients_that_depend_on_it(run, plant, tmp_path):
    plant(hides_no_aborted_records)
    files = ["--junit", tmp_path / "kit.xml", "--html", tmp_path / "kit.html"]
    _, report = run("load.transactions", "--only", "everyday.produce_and_consume", *files)
    verdicts = {row["feature"]: row["verdict"] for row in report["features"]}
    assert (verdicts["Produce and consume"], verdicts["Transactions"]) == ("works", "broken")
    uses = next(row["uses"] for row in report["clients"] if row["client"] == "librdkafka")
    assert (uses["produce"]["verdict"], uses["transactions"]["causes"]) == ("works", ["load/aborted-read"])
    assert ElementTree.parse(tmp_path / "kit.xml").find(".//*[@classname='load'][@name='transactions']/failure").text
    assert report["causes"][0]["history"][0] in (tmp_path / "kit.html").read_text()


def test_a_baseline_knows_an_anomaly_and_one_without_the_workload_lists_it_as_new(run, plant, tmp_path):
    def compared_with(report):
        (tmp_path / "baseline.json").write_text(json.dumps(report))
        status, now = run("load.offsets", "--baseline", tmp_path / "baseline.json")
        return status, *([row["case"] for row in now["baseline"][key]] for key in ("worse", "new"))

    _, passed = run("load.offsets")
    plant(forgets_a_commit)
    _, failed = run("load.offsets")
    assert compared_with(passed) == (1, ["load.offsets"], [])
    assert compared_with(failed) == (0, [], [])
    earlier = {key: value for key, value in passed.items() if key not in ("workload", "restart")}
    assert compared_with(earlier) == (0, [], ["load.offsets"])
