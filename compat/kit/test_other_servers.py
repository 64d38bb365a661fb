"""The kit as the maker of another server uses it. The server is klamm, behind a relay that breaks some responses."""

import json
import shlex
import socket
import struct
import threading
from xml.etree import ElementTree

import pytest

from compat.kit.broken_relay import (
    ALL,
    CLOSE,
    STRICT,
    causes,
    changed,
    command,
    framed,
    relay,
    run,
)
from compat.kit.differential.overlap import Overlap, Turns
from compat.kit.differential.run import Run
from compat.kit.pairs import PairSpec, running
from klamm.kproto import apis, errors, records
from klamm.kproto.messages.fetch import FetchResponse
from klamm.kproto.messages.metadata import MetadataRequest, MetadataResponse
from klamm.kproto.messages.offset_commit import OffsetCommitResponse
from klamm.kproto.record_encoding import Record
from klamm.testing import Cluster


@pytest.fixture(scope="module")
def klamm():
    with Cluster(config=STRICT, process=True) as cluster:
        yield cluster


def test_without_java_the_recordings_are_the_reference(klamm, tmp_path):
    nothing = {"PATH": str(tmp_path), "KLAMM_CACHE": str(tmp_path), "DOCKER_HOST": f"unix://{tmp_path}/none.sock"}
    chosen = ("--bootstrap", klamm.bootstrap_servers, "--only", "everyday.acks_0")
    done = command(*chosen, **nothing)
    assert (done.returncode, "(recorded)" in done.stdout.splitlines()[0], "Java" in done.stderr) == (0, True, True)
    live = command(*chosen, "--against", "kafka", **nothing)
    assert (live.returncode, "Java" in live.stderr) == (2, True)


def test_a_wrong_address_fails_before_kafka_starts(tmp_path):
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        done = command("--bootstrap", f"127.0.0.1:{unused.getsockname()[1]}", KLAMM_CACHE=str(tmp_path))
    assert (done.returncode, "refused" in done.stderr, list(tmp_path.iterdir())) == (2, True, [])


def test_legal_settings_are_not_blamed(tmp_path):
    settings = {
        "node.id": 7, "log.initial.task.delay.ms": 0, "log.retention.check.interval.ms": 5, "num.partitions": 4,
        "log.message.timestamp.type": "LogAppendTime", "compression.type": "zstd", "broker.rack": "east",
        "group.min.session.timeout.ms": 6000, "offset.metadata.max.bytes": 100,
    }  # fmt: skip
    cases = "fetch.offsets produce.success configs.describe_some metadata.auto_creation offsets.commit_and_fetch"
    with Cluster(config=STRICT | settings, process=True) as cluster:
        done, report = run(
            tmp_path, cluster.bootstrap_servers, f"{cases} scenarios.a_member_falls_silent topics.create"
        )
    assert (causes(report), done.returncode) == ({}, 0)
    assert report["equal"] > 500


def test_an_older_server_gets_the_same_verdicts_from_the_recording(tmp_path):
    """Its requests are sent in the nearest version, so that later offsets are those of the recording."""
    old = STRICT | {"klamm.api.versions": "Produce=8,Fetch=11,FindCoordinator=2,CreateTopics=4,Metadata=8,EndTxn=2"}
    cases = "everyday.produce_and_consume everyday.transactions everyday.committed_offsets produce.idempotence"
    with Cluster(config=old, process=True) as cluster:
        done, report = run(tmp_path, cluster.bootstrap_servers, f"{cases} produce.success produce.sizes")
    assert (causes(report), done.returncode) == ({}, 0)
    assert {row["version"] for row in report["api_versions"] if row["api"] == "Produce"} == set(range(3, 9))
    assert "produce.success" in report["needs_live_kafka"]  # it reads back with Fetch v12
    assert "produce.sizes" in report["needs_live_kafka"]  # its last request has a fixed version
    assert "produce.idempotence" not in report["needs_live_kafka"]


def with_a_bomb(response):
    bomb = records.build_batch([Record(offset=0, timestamp=0, key=None, value=bytes(30 << 20))], compression=1)
    response.responses[0].partitions[0].records = bomb


@pytest.mark.parametrize(
    ("spoil", "cause", "detail"),
    [
        (lambda version, frame: framed(frame[:11]), "Fetch/malformed-response", "begins with"),
        (lambda version, frame: struct.pack(">i", 2**31 - 1) + frame, "Fetch/malformed-response", "2147483647 bytes"),
        (changed(FetchResponse, with_a_bomb, 11), "Fetch/malformed-response", "after decompression"),
        (lambda version, frame: framed(b"\0\0\x30\0" + frame[4:]), "Fetch/wrong-correlation-id", "oldest pending"),
        (lambda version, frame: CLOSE, "Fetch/closed", "closes the connection"),
        (lambda version, frame: framed(frame)[:-1], "Fetch/no-answer", "no response"),
    ],
    ids=["cut short", "huge", "bomb", "correlation id", "closed", "silent"],
)
def test_a_failure_is_a_finding_and_the_run_goes_on(klamm, tmp_path, spoil, cause, detail):
    with relay(klamm, apis.FETCH, spoil) as address:
        done, report = run(tmp_path, address, "everyday.compacted_topic metadata.everything")
    assert (causes(report), done.returncode) == ({cause: "serious"}, 1)
    assert detail in report["causes"][0]["example"]["target"]
    assert {row["case"]: row["unexplained"] for row in report["by_case"] if row["equal"]} == {
        "everyday.compacted_topic": 1,
        "metadata.everything": 0,
    }


def test_a_response_to_acks_0_is_named_as_the_cause(klamm, tmp_path):
    with relay(klamm, "acks=0", None) as address:
        _, report = run(tmp_path, address, "everyday.acks_0")
    assert causes(report) == {"Produce/response-to-acks=0": "serious"}


def test_a_malformed_refusal_of_a_new_api_versions_request(klamm, tmp_path):
    def spoil(version, frame):
        return framed(frame if version < 3 else frame[:4] + bytes.fromhex("00230100120000000200000000"))

    with relay(klamm, apis.API_VERSIONS, spoil) as address:
        _, report = run(tmp_path, address, "api_versions.too_new everyday.acks_0")
    assert list(causes(report)) == ["ApiVersions/malformed-response"]
    assert report["equal"] == 22


def test_a_fetch_that_does_not_wait_is_serious(tmp_path):
    with Cluster(config=STRICT | {"klamm.fetch.max.wait.ms": 1}, process=True) as cluster:
        _, report = run(tmp_path, cluster.bootstrap_servers, "everyday.long_poll fetch.waits_for_records")
    assert causes(report) == {"Fetch/value/waitsForRecords": "serious"}


def test_a_baseline_fails_only_on_what_got_worse(klamm, tmp_path):
    def rejects(response):
        response.topics[0].partitions[0].error_code = errors.REBALANCE_IN_PROGRESS

    def reports(address, *more):
        cases = "everyday.committed_offsets everyday.acks_0"
        done, report = run(tmp_path, address, cases, "--quick", "--junit", junit, *more)
        return done, report, [test.get("name") for test in ElementTree.parse(junit).iterfind("*/*[failure]")]

    junit, good, bad = tmp_path / "junit.xml", tmp_path / "good.json", tmp_path / "bad.json"
    good.write_text(json.dumps(reports(klamm.bootstrap_servers)[1]), encoding="utf-16")  # as PowerShell writes it
    with relay(klamm, apis.OFFSET_COMMIT, changed(OffsetCommitResponse, rejects, 7)) as address:
        done, report, failed = reports(address, "--baseline", good)
        assert (done.returncode, failed) == (1, ["committed_offsets"])
        bad.write_text(json.dumps(report))
        done, _, failed = reports(address, "--baseline", bad)
        assert (done.returncode, failed) == (0, [])

        (cause,) = report["causes"]
        assert (cause["example"]["target"], cause["example"]["reference"]) == ("REBALANCE_IN_PROGRESS (27)", "no error")
        assert (report["quick"], report["short"], "--quick" in cause["command"]) == (True, False, True)
        repeated = command(*shlex.split(cause["command"])[3:])
        assert (repeated.returncode, '"committedOffset": 5' in repeated.stdout) == (1, True)
        assert cause["summary"] in repeated.stdout
    done, report, _ = reports(klamm.bootstrap_servers, "--baseline", bad)
    assert (done.returncode, report["baseline"]["fixed"]) == (0, [cause["id"]])


def test_a_difference_that_does_not_repeat_is_listed_but_not_counted(klamm, tmp_path):
    failures = iter([CLOSE])
    with relay(klamm, apis.FETCH, lambda version, frame: next(failures, framed(frame))) as address:
        done, report = run(tmp_path, address, "everyday.compacted_topic")
    assert (done.returncode, [row["id"] for row in report["not_repeated"]]) == (0, ["Fetch/closed"])


def test_an_error_that_a_setting_can_cause_is_no_excuse_for_an_ordinary_request(klamm, tmp_path):
    def rejects(response):
        response.topics[0].partitions[0].error_code = errors.OFFSET_METADATA_TOO_LARGE

    with relay(klamm, apis.OFFSET_COMMIT, changed(OffsetCommitResponse, rejects, 7)) as address:
        _, report = run(tmp_path, address, "everyday.committed_offsets")
    assert causes(report) == {"OffsetCommit/fails/OFFSET_METADATA_TOO_LARGE": "serious"}


@pytest.mark.parametrize(("offset_max", "serious"), [(99, []), (3, ["Fetch/value/latestValues"])])
def test_one_batch_at_a_time_is_legal_but_all_must_come(klamm, tmp_path, offset_max, serious):
    def first_batch(response):
        partition = response.responses[0].partitions[0]
        kept = [bytes(one.view) for one in records.batches(partition.records or b"") if one.base_offset <= offset_max]
        partition.records = b"".join(kept[:1])

    with relay(klamm, apis.FETCH, changed(FetchResponse, first_batch, 11)) as address:
        assert list(causes(run(tmp_path, address, "everyday.compacted_topic")[1])) == serious


def test_a_server_that_goes_down_still_gets_a_report(klamm, tmp_path):
    is_down = threading.Event()

    def spoil(version, frame):
        if version == 5:
            is_down.set()
        return CLOSE if is_down.is_set() else framed(frame)

    with relay(klamm, apis.API_VERSIONS, spoil) as address:
        only = ("--only=api_versions.*", "--only=aiokafka", "--disposable", "--timeout=3")
        done = command("--bootstrap", address, "--against", "recorded", *only)
    assert (done.returncode, " 1. [serious] The server stopped responding" in done.stdout) == (1, True)


def test_a_case_runs_while_another_waits_and_a_crash_names_its_own_case(tmp_path):
    """Three cases wait for their Fetch responses until the fourth has brought the server down.

    That happens at its second request, which it sends when all three wait: the kit would blame any other request that
    was pending at the crash. The timeout lets a slow machine get that far.
    """
    fetches, all_wait, is_down = threading.Semaphore(0), threading.Event(), threading.Event()

    def spoil(key, version, frame):
        if key == apis.FETCH:
            fetches.release()
            is_down.wait(30)
        elif key == apis.DESCRIBE_CLUSTER and all_wait.is_set():
            is_down.set()
        elif key == apis.DESCRIBE_CLUSTER and all(fetches.acquire(timeout=30) for _ in range(3)):
            all_wait.set()
        return CLOSE if is_down.is_set() else framed(frame)

    with Cluster(config=STRICT) as cluster, relay(cluster, ALL, spoil) as address:
        cases = "everyday.long_poll everyday.compacted_topic everyday.acks_0 metadata.describe_cluster"
        _, report = run(tmp_path, address, cases, "--disposable", "--timeout=10")
    assert [(row["id"], row["example"]["case"]) for row in report["causes"]] == [
        ("server/gone", "metadata.describe_cluster"),
        ("DescribeCluster/closed", "metadata.describe_cluster"),
    ]
    assert "The first request without a response was DescribeCluster v" in report["causes"][0]["summary"]


def test_a_crash_names_no_fetch_that_was_only_waiting():
    turns = Turns()
    with turns.take("waits", "Fetch", 11), turns.take("crashes", "DescribeCluster", 0):
        assert [request.case for request in turns.unanswered()] == ["crashes"]


def test_a_crash_names_no_request_whose_response_came_later():
    overlap = Overlap()
    with Cluster() as cluster, running(PairSpec(cluster.bootstrap_servers, "recorded")) as pair:
        peer = Run(pair.left, "case", pair.plan()._replace(overlap=overlap)).client
        first = peer.send(MetadataRequest, 4, topics=[])
        peer.send(MetadataRequest, 5, topics=[])
        peer.receive(MetadataResponse, 4, first)
        peer.close()
    assert [request.version for request in overlap.turns(pair.left).unanswered()] == [5]
