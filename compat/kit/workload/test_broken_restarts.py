"""The workload finds the bugs that need a restart, and notices a command that restarts nothing."""

import itertools
from contextlib import contextmanager

import pytest

from compat.harness.targets import KlammTarget
from compat.kit.workload import load
from compat.kit.workload.planted_bugs import SETTINGS, WAITS, bug_in, with_fields
from compat.kit.workload.restart_command import restart_command
from klamm.cli.main import main
from klamm.kproto import errors


@contextmanager
def restartable(before_start=lambda target: None):
    def restart():
        target.kill()
        before_start(target)
        target.start()

    with KlammTarget(SETTINGS) as target, restart_command(restart) as command:
        yield target.bootstrap, command


def test_a_correct_server_passes_with_a_restart(run):
    with restartable() as (address, command):
        status, report = run("load.*", "--restart", command, address=address, timeout_s=20)
    assert {row["reason"] or row["result"] for row in report["workload"]["checks"]} == {"passed"}
    assert (status, report["workload"]["restarted_brokers"]) == (0, 1)


def test_records_that_a_restart_has_lost_are_found(run):
    def empty_a_log(target):
        next(target.data_dir.glob("*load-writes-0/*.log")).write_bytes(b"")

    with restartable(empty_a_log) as (address, command):
        _, report = run("load.writes", "--restart", command, address=address)
    assert report["causes"][0]["id"] == "load/lost-write"
    assert any("the server responded again" in line for line in report["causes"][0]["history"])


def test_producer_ids_that_begin_again_after_a_restart_are_found(run, plant):
    counters = [itertools.count(500)]

    def renumber(response):
        response.producer_id = next(counters[-1])

    plant(bug_in("InitProducerId")(lambda request: renumber))
    with restartable(lambda target: counters.append(itertools.count())) as (address, command):
        _, report = run("load.idempotence", "--restart", command, address=address, timeout_s=20)
    assert report["workload"]["checks"][0]["causes"] == ["load/reused-producer-id"]


def test_a_server_that_cannot_be_read_after_the_restart_fails_the_run(run, plant):
    restarts = []
    plant(bug_in("Fetch")(lambda request: restarts and with_fields(error_code=errors.NOT_LEADER_OR_FOLLOWER)))
    with restartable(restarts.append) as (address, command):
        status, report = run("load.writes", "--restart", command, address=address)
    assert (status, report["causes"]) == (1, [])
    assert "could not be completed after it" in report["broken"]["--restart"]


def test_a_transaction_that_was_open_at_the_restart_must_time_out(run, plant):
    @bug_in("InitProducerId")
    def forgets_the_timeout(request):
        if request.transactional_id.endswith("at-restart"):
            request.transaction_timeout_ms = 900_000

    plant(forgets_the_timeout)
    with restartable() as (address, command):
        _, report = run("load.dead_producers", "--restart", command, address=address)
    assert "load/stuck-transaction" in report["workload"]["checks"][0]["causes"]


@bug_in("ListOffsets")
def lists_the_current_epoch(request):
    return with_fields(leader_epoch=99)


@bug_in("Fetch")
def leaks_the_brokers_address(request):
    return with_fields(port=1)


@pytest.mark.parametrize(
    ("bug", "cause"),
    [(lists_the_current_epoch, "load/wrong-leader-epoch"), (leaks_the_brokers_address, "load/wrong-leader-address")],
)
def test_a_bug_in_the_second_leader_epoch_is_found(run, plant, bug, cause):
    plant(bug)
    with restartable() as (address, command):
        _, report = run("load.leader_epochs", "--restart", command, address=address, timeout_s=20)
    assert report["workload"]["checks"][0]["causes"] == [cause]


@pytest.mark.parametrize(
    ("api", "fields", "outcome"),
    [
        ("Metadata", {}, "passed"),
        ("OffsetForLeaderEpoch", {"end_offset": 0}, "failed"),
        pytest.param("Metadata", {"leader_epoch": 5}, "failed", marks=WAITS),
        ("Metadata", {"leader_epoch": -1}, "the server has no leader epochs: Metadata returns -1"),
    ],
)
def test_an_epoch_that_the_restart_does_not_change_is_checked(run, plant, monkeypatch, api, fields, outcome):
    monkeypatch.setattr(load, "restart", lambda *arguments: 1)
    plant(bug_in(api)(lambda request: with_fields(**fields)))
    row = run("load.leader_epochs", "--restart", "exit 0")[1]["workload"]["checks"][0]
    assert (row["reason"] or row["result"]) == outcome


@pytest.mark.parametrize(
    ("command", "reason"),
    [("exit 0", "has closed no connection"), ("echo no such server && exit 3", "3: no such server")],
)
def test_a_command_that_restarts_nothing_fails_the_run(run, command, reason):
    status, report = run("load.writes", "--restart", command)
    assert (status, report["workload"]["checks"][0]["result"]) == (1, "not tested")
    assert reason in report["broken"]["--restart"]


@pytest.mark.parametrize(
    ("options", "reason"),
    [([], "requires --bootstrap"), (["--bootstrap", "127.0.0.1:1", "--only", "fetch.*"], "needs a check")],
)
def test_a_restart_that_would_be_ignored_is_an_error(capsys, options, reason):
    assert main(["compat", "run", "--restart", "exit 0", *options]) == 2
    assert reason in capsys.readouterr().err
