"""The kit as the maker of another server uses it. The server is klamm, behind a relay that breaks some responses."""

import json
import os
import shlex
import socket
import struct
import subprocess
import sys
import threading
from contextlib import contextmanager, suppress
from xml.etree import ElementTree

import pytest

from compat.harness import external
from compat.harness.external import ExternalTarget
from compat.harness.kafka_jars import ROOT
from compat.kit.differential.overlap import Overlap
from compat.kit.differential.run import Run
from compat.kit.guard import client as guarded_client
from compat.kit.guard.client import Client, Server
from compat.kit.guard.gate import gated
from compat.kit.guard.owner import Owner
from compat.kit.pairs import PairSpec, running
from klamm.kproto import apis, errors, records
from klamm.kproto.catalog import message_class
from klamm.kproto.messages.api_versions import ApiVersionsResponse
from klamm.kproto.messages.fetch import FetchResponse
from klamm.kproto.messages.metadata import MetadataRequest, MetadataResponse
from klamm.kproto.messages.offset_commit import OffsetCommitResponse
from klamm.kproto.record_encoding import Record
from klamm.proxy.addresses import endpoints
from klamm.testing import Cluster

STRICT = {"klamm.lenient": "false", "group.initial.rebalance.delay.ms": "0"}
CLOSE, ALL = object(), object()
WITH_ADDRESSES = (apis.METADATA, apis.FIND_COORDINATOR, apis.DESCRIBE_CLUSTER)


@pytest.fixture(scope="module")
def klamm():
    with Cluster(config=STRICT, process=True) as cluster:
        yield cluster


def framed(body):
    return struct.pack(">i", len(body)) + body


def read_frame(stream):
    head = stream.read(4)
    return stream.read(struct.unpack(">i", head)[0]) if len(head) == 4 else None


def with_own_address(key, version, frame, port):
    start = 4 + apis.APIS[key].response_header_version(version)
    response = message_class(f"{apis.APIS[key].name}Response").decode_from(frame, start, version)[0]
    for node in endpoints(response):
        node.port = port
    return frame[:start] + response.encode(version)


@contextmanager
def relay(cluster, api, spoil, rewritten=WITH_ADDRESSES):
    """Yield the address of a relay that sends `spoil(version, response)` in place of each response of one API.

    If `api` is ALL, `spoil` gets the API key first. In the responses of the `rewritten` APIs, the relay replaces
    the broker's address with its own.
    """
    host, port = cluster.bootstrap_servers.rsplit(":", 1)

    def serve(client):
        versions = {}
        with suppress(OSError), client, socket.create_connection((host, int(port))) as server:
            threading.Thread(target=respond, args=(server, client, versions), daemon=True).start()
            with client.makefile("rb") as requests:
                while (frame := read_frame(requests)) is not None:
                    versions[frame[4:8]] = struct.unpack(">hh", frame[:4])
                    server.sendall(framed(frame))
                    if api == "acks=0" and b"\xff\xff\x00\x00\x00\x00\x75\x30" in frame[:40]:
                        client.sendall(framed(frame[4:8] + bytes(8)))
            server.shutdown(socket.SHUT_RDWR)

    def respond(server, client, versions):
        with suppress(OSError, ValueError), server.makefile("rb") as responses:
            while (frame := read_frame(responses)) is not None:
                key, version = versions[frame[:4]]
                frame = with_own_address(key, version, frame, client.getsockname()[1]) if key in rewritten else frame
                data = (
                    spoil(key, version, frame) if api is ALL else spoil(version, frame) if key == api else framed(frame)
                )
                if data is CLOSE:
                    break
                client.sendall(data)
            client.shutdown(socket.SHUT_RDWR)

    def accept():
        with suppress(OSError):
            while True:
                threading.Thread(target=serve, args=(listener.accept()[0],), daemon=True).start()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=accept, daemon=True).start()
        yield f"127.0.0.1:{listener.getsockname()[1]}"
        listener.shutdown(socket.SHUT_RDWR)


def changed(response_class, change, only_version):
    """Return a `spoil` function that changes the decoded response of one version with a plain header."""

    def spoil(version, frame):
        if version != only_version:
            return framed(frame)
        response = response_class.decode_from(frame, 4, version)[0]
        change(response)
        return framed(frame[:4] + response.encode(version))

    return spoil


def command(*arguments, **variables):
    done = subprocess.run(
        [sys.executable, "-m", "klamm", "compat", "run", *map(str, arguments)],
        cwd=ROOT, env={**os.environ, **variables}, capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert "Traceback" not in done.stderr, done.stderr
    return done


def run(tmp_path, address, cases, *more, against="recorded"):
    """Return the finished process and its report."""
    path = tmp_path / "report.json"
    only = [f"--only={name}" for name in cases.split()]
    done = command(
        "--bootstrap", address, "--against", against, "--no-suites", "--timeout=3", "--json", path, *only, *more
    )
    assert done.returncode in (0, 1), done.stderr
    return done, json.loads(path.read_text())


def causes(report):
    return {cause["id"]: cause["grade"] for cause in report["causes"]}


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


def without(*keys):
    def change(response):
        response.api_keys = [row for row in response.api_keys if row.api_key not in keys]

    return changed(ApiVersionsResponse, change, 0)


def test_without_create_topics_topics_are_auto_created(klamm, tmp_path):
    with relay(klamm, apis.API_VERSIONS, without(apis.CREATE_TOPICS)) as address:
        done, report = run(tmp_path, address, "everyday.idempotence everyday.compacted_topic")
    assert (causes(report), done.returncode) == ({"CreateTopics/missing": "unusual"}, 0)
    assert [(row["equal"], "CreateTopics" in row.get("cut", "")) for row in report["by_case"]] == [
        (121, False),
        (0, True),
    ]
    assert klamm.topics() == []


def test_without_producer_ids_only_the_idempotent_client_batches_are_skipped(klamm, tmp_path):
    with relay(klamm, apis.API_VERSIONS, without(apis.INIT_PRODUCER_ID)) as address:
        _, report = run(tmp_path, address, "client_batches.stored_as_kafka_stores_them")
    (row,) = report["by_case"]
    assert (causes(report), row.get("cut"), row["unexplained"]) == ({}, None, 0)
    # Each batch has six steps. The idempotent ones are the 7th, the 18th to 22nd, and the 28th.
    assert row["compared_steps"] == [[1, 36], [43, 102], [133, 162], [169, 264]]


def test_a_fetch_that_does_not_wait_is_serious(tmp_path):
    with Cluster(config=STRICT | {"klamm.fetch.max.wait.ms": 1}, process=True) as cluster:
        _, report = run(tmp_path, cluster.bootstrap_servers, "everyday.long_poll fetch.waits_for_records")
    assert causes(report) == {"Fetch/value/waitsForRecords": "serious"}


def test_an_api_that_is_not_advertised_is_not_blamed(klamm, tmp_path):
    with relay(klamm, apis.API_VERSIONS, without(apis.STREAMS_GROUP_HEARTBEAT, apis.DESCRIBE_GROUPS)) as address:
        done, report = run(tmp_path, address, "streams_groups.one_member groups.one_member api_versions.advertised")
    assert (causes(report), done.returncode) == ({}, 0)


def test_the_guard_creates_no_topic_that_it_cannot_delete(klamm, tmp_path):
    with relay(klamm, apis.API_VERSIONS, without(apis.DELETE_TOPICS)) as address:
        done, report = run(
            tmp_path, address, "everyday.acks_0 topics.create metadata.auto_creation groups.static_members"
        )
    assert (klamm.topics(), report["equal"] > 0, "--disposable" in done.stdout) == ([], True, True)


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


def test_an_api_that_never_responds_is_a_finding(klamm, tmp_path):
    """The kit stops sending an API after three silences. That must not hide them in the second run of a case."""
    with relay(klamm, apis.LIST_OFFSETS, lambda version, frame: b"") as address:
        done, report = run(tmp_path, address, "everyday.acks_0")
    assert (done.returncode, causes(report)) == (1, {"ListOffsets/no-answer": "serious"})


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


def test_no_topic_is_created_if_the_probe_could_not_try_deleting_one(tmp_path):
    settings = {"delete.topic.enable": "false", "auto.create.topics.enable": "false"}
    with Cluster(config=STRICT | settings) as cluster:
        cluster.fault("error", times=3, api="CreateTopics", error="NOT_CONTROLLER")
        cluster.fault("error", times=6, api="CreateTopics", error="UNKNOWN_SERVER_ERROR")  # once for each version
        done, report = run(tmp_path, cluster.bootstrap_servers, "topics.create api_versions.advertised")
        assert cluster.topics() == []
    assert (done.returncode, causes(report)) == (1, {"CreateTopics/unusable": "serious"})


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


def test_an_unreachable_advertised_address_breaks_every_client(tmp_path):
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        advertised = f"127.0.0.1:{unused.getsockname()[1]}"

        def spoil(version, frame):
            return framed(with_own_address(apis.METADATA, version, frame, unused.getsockname()[1]))

        with Cluster(config=STRICT) as cluster, relay(cluster, apis.METADATA, spoil) as address:
            done, report = run(tmp_path, address, "everyday.acks_0")
    assert (done.returncode, causes(report)) == (1, {"address/unreachable": "serious"})
    assert (advertised in report["causes"][0]["summary"], advertised in done.stderr) == (True, True)
    assert {cell["verdict"] for row in report["clients"] for cell in row["uses"].values()} == {"broken"}
    assert report["equal"] > 10


def test_the_kit_does_not_write_to_another_cluster_at_the_advertised_address(klamm, tmp_path):
    def spoil(version, frame):
        start = 4 + apis.APIS[apis.METADATA].response_header_version(version)
        response = MetadataResponse.decode_from(frame, start, version)[0]
        response.cluster_id = "another"
        return framed(frame[:start] + response.encode(version))

    with relay(klamm, apis.METADATA, spoil, rewritten=()) as address:
        _, report = run(tmp_path, address, "everyday.compacted_topic")
    assert "another cluster responds there" in report["causes"][0]["example"]["target"]


@contextmanager
def advertising(cluster, address):
    """Yield the address of a relay whose Metadata has another address for the broker, and no cluster id."""

    def spoil(version, frame):
        start = 4 + apis.APIS[apis.METADATA].response_header_version(version)
        response = MetadataResponse.decode_from(frame, start, version)[0]
        host, port = address.rsplit(":", 1)
        response.cluster_id, response.brokers[0].host, response.brokers[0].port = None, host, int(port)
        return framed(frame[:start] + response.encode(version))

    with relay(cluster, apis.METADATA, spoil) as given:
        yield given


@pytest.mark.parametrize("can_create_topics", [True, False])
def test_no_write_goes_to_an_address_that_the_cluster_id_does_not_rule_out(klamm, tmp_path, can_create_topics):
    seen = set()

    def note(key, version, frame):
        seen.add(key)
        return framed(frame)

    settings = STRICT | {"auto.create.topics.enable": "false"}
    with Cluster(config=settings) as own, relay(klamm, ALL, note) as other, advertising(own, other) as address:
        if not can_create_topics:
            own.fault("error", times=0, api="CreateTopics", error="UNKNOWN_SERVER_ERROR")
        _, report = run(tmp_path, address, "everyday.acks_0 transactions.producers", "--disposable")
    assert seen == {apis.API_VERSIONS, apis.METADATA}
    assert ("address/unreachable" if can_create_topics else "address/unverified") in causes(report)


def test_client_libraries_do_not_reach_another_server_from_a_disposable_one(klamm, monkeypatch):
    monkeypatch.setattr(guarded_client, "FIRST_RESPONSE_TIMEOUT_S", 0)
    with Cluster() as own, advertising(own, klamm.bootstrap_servers) as address:
        target = ExternalTarget(address, is_disposable=True)
        with target, gated(target) as (entrance, _):
            assert (entrance is target, target.server.address(target.node_id)) == (False, address)


def test_an_address_that_stalls_once_is_tried_again(klamm, monkeypatch):
    monkeypatch.setattr(external, "_FIRST_LOOK_S", 0.1)
    stalls = iter([b""])
    stalling = relay(klamm, apis.API_VERSIONS, lambda version, frame: next(stalls, framed(frame)))
    with stalling as advertised, advertising(klamm, advertised) as address, ExternalTarget(address) as target:
        assert target.server.unreachable
        target.probe_topics()
        assert (target.server.unreachable, target.server.address(target.node_id)) == ({}, advertised)


def test_another_name_for_the_given_host_is_tried_too(klamm, monkeypatch):
    """With TLS, the certificate may cover only the given name."""
    connect = guarded_client.connect

    def connect_only_to_localhost(address, *more):
        if not address.startswith("localhost:"):
            raise OSError("the certificate is not valid for this name")
        return connect(address, *more)

    monkeypatch.setattr(guarded_client, "connect", connect_only_to_localhost)
    server = Server(klamm.bootstrap_servers.replace("127.0.0.1", "localhost"), None)
    server.look()
    assert list(server.unreachable.values()) == ["the certificate is not valid for this name"]


def test_a_broker_that_has_moved_contradicts_no_metadata(klamm):
    server = Server(klamm.bootstrap_servers, None)
    server.look()
    with Client(server) as client:
        client.call("DescribeCluster")
        server.brokers = {server.home: ("127.0.0.1", 1)}
        client.call("DescribeCluster")
    assert server.differing_addresses == set()


def test_produce_is_not_blamed_for_a_missing_producer_id(tmp_path):
    with Cluster(config=STRICT) as cluster:
        cluster.fault("error", times=0, api="InitProducerId", error="UNKNOWN_SERVER_ERROR")
        _, report = run(tmp_path, cluster.bootstrap_servers, "everyday.idempotence everyday.five_batches_in_flight")
    assert causes(report) == {"InitProducerId/fails/UNKNOWN_SERVER_ERROR": "serious"}


@pytest.mark.parametrize(
    ("api", "message"), [(apis.METADATA, "but not to Metadata"), (apis.DELETE_TOPICS, "not respond to DeleteTopics")]
)
def test_a_silent_api_that_prevents_the_run_is_named(klamm, monkeypatch, api, message):
    if api == apis.METADATA:
        monkeypatch.setattr(guarded_client, "TIMEOUT_S", 2)
    with relay(klamm, api, lambda version, frame: b"") as address:
        target = ExternalTarget(address)
        with pytest.raises(RuntimeError, match=message):
            target.start()
            target.probe_topics(2)


@pytest.mark.parametrize(
    ("rewritten", "cause", "grade"),
    [((), "address/not-the-given-one", "cosmetic"), ((apis.METADATA,), "address/FindCoordinator", "serious")],
)
def test_an_address_that_bypasses_a_proxy_is_named(klamm, tmp_path, rewritten, cause, grade):
    """The relay closes the connection for every Produce request, so a finding shows which way the request took."""
    with relay(klamm, apis.PRODUCE, lambda version, frame: CLOSE, rewritten) as address:
        _, report = run(tmp_path, address, "everyday.compacted_topic transactions.producers")
    assert (causes(report)[cause], "Produce/closed" in causes(report)) == (grade, bool(rewritten))
    assert klamm.bootstrap_servers in next(row["summary"] for row in report["causes"] if row["id"] == cause)


@pytest.mark.parametrize(("api", "stays"), [(apis.DELETE_GROUPS, True), (apis.LIST_GROUPS, False)])
def test_the_cleanup_does_without_an_api(tmp_path, api, stays):
    with Cluster(config=STRICT) as cluster, relay(cluster, apis.API_VERSIONS, without(api)) as address:
        done, report = run(tmp_path, address, "everyday.consumer_group")
        groups = Owner(cluster.bootstrap_servers).do("ListGroups").groups
        assert (done.returncode, bool(groups), cluster.topics()) == (0, stays, [])
    assert ("does not advertise DeleteGroups" in done.stderr, "left_behind" in report) == (stays, stays)


def test_one_broken_version_of_each_setup_api_costs_no_case(klamm, tmp_path):
    cases = "fetch.wrong_places transactions.producers"
    _, healthy = run(tmp_path, klamm.bootstrap_servers, cases)
    with Cluster(config=STRICT | {"auto.create.topics.enable": "false"}) as cluster:
        broken = {"CreateTopics": "5+", "DeleteTopics": "6", "ListOffsets": "1", "Produce": "9", "FindCoordinator": "3"}
        for api, version in (broken | {"Metadata": "2"}).items():
            cluster.fault("lose_request", api=api, version=version, times=0)
        _, report = run(tmp_path, cluster.bootstrap_servers, cases)
        assert (report["equal"], report["broken"], cluster.topics()) == (healthy["equal"], {}, [])
        (cause,) = report["causes"]
        repeated = command(*shlex.split(cause["command"])[3:])
    assert (cause["id"], "used v4" in cause["effect"]) == ("CreateTopics/unusable", True)
    assert (repeated.returncode, "CreateTopics v7" in repeated.stdout) == (1, True)


def test_a_case_runs_while_another_waits_and_a_crash_names_its_own_case(tmp_path):
    """The first case waits for its Fetch response until the second one has brought the server down."""
    is_fetching, is_down = threading.Event(), threading.Event()

    def spoil(key, version, frame):
        if key == apis.FETCH:
            is_fetching.set()
            is_down.wait(30)
        elif key == apis.DESCRIBE_CLUSTER and is_fetching.is_set():
            is_down.set()
        return CLOSE if is_down.is_set() else framed(frame)

    with Cluster(config=STRICT) as cluster, relay(cluster, ALL, spoil) as address:
        cases = "everyday.long_poll everyday.compacted_topic everyday.acks_0 metadata.describe_cluster"
        _, report = run(tmp_path, address, cases, "--disposable")
    assert [(row["id"], row["example"]["case"]) for row in report["causes"]] == [
        ("server/gone", "metadata.describe_cluster"),
        ("DescribeCluster/closed", "metadata.describe_cluster"),
    ]
    assert "The first request without a response was DescribeCluster v" in report["causes"][0]["summary"]


def test_a_crash_names_no_request_whose_response_came_later():
    overlap = Overlap()
    with Cluster() as cluster, running(PairSpec(cluster.bootstrap_servers, "recorded")) as pair:
        peer = Run(pair.left, "case", pair.plan()._replace(overlap=overlap)).client
        first = peer.send(MetadataRequest, 4, topics=[])
        peer.send(MetadataRequest, 5, topics=[])
        peer.receive(MetadataResponse, 4, first)
        peer.close()
    assert [request.version for request in overlap.turns(pair.left).unanswered()] == [5]


def test_an_api_that_always_fails_costs_one_timeout_for_each_run(tmp_path):
    """The case has 88 Produce requests. Retrying each until the timeout would send about 2,000."""
    with Cluster(config=STRICT) as cluster:
        fault = cluster.fault("error", times=0, api="Produce", error="NOT_LEADER_OR_FOLLOWER")
        done, report = run(tmp_path, cluster.bootstrap_servers, "everyday.idempotence")
        assert 88 < fault.hits < 700
    assert causes(report)["Produce/fails/NOT_LEADER_OR_FOLLOWER"] == "serious"
    assert "[serious, not yet confirmed] everyday.idempotence: Produce fails" in done.stderr
