"""The kit tests a server that lacks an API, or whose API always fails or never responds."""

import shlex

import pytest

from compat.harness.external import ExternalTarget
from compat.kit.broken_relay import STRICT, causes, changed, command, relay, run
from compat.kit.guard import client as guarded_client
from compat.kit.guard.owner import Owner
from klamm.kproto import apis
from klamm.kproto.messages.api_versions import ApiVersionsResponse
from klamm.testing import Cluster


@pytest.fixture(scope="module")
def klamm():
    with Cluster(config=STRICT, process=True) as cluster:
        yield cluster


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


def test_an_api_that_never_responds_is_a_finding(klamm, tmp_path):
    """The kit stops sending an API after three silences. That must not hide them in the second run of a case."""
    with relay(klamm, apis.LIST_OFFSETS, lambda version, frame: b"") as address:
        done, report = run(tmp_path, address, "everyday.acks_0")
    assert (done.returncode, causes(report)) == (1, {"ListOffsets/no-answer": "serious"})


def test_no_topic_is_created_if_the_probe_could_not_try_deleting_one(tmp_path):
    settings = {"delete.topic.enable": "false", "auto.create.topics.enable": "false"}
    with Cluster(config=STRICT | settings) as cluster:
        cluster.fault("error", times=3, api="CreateTopics", error="NOT_CONTROLLER")
        cluster.fault("error", times=6, api="CreateTopics", error="UNKNOWN_SERVER_ERROR")  # once for each version
        done, report = run(tmp_path, cluster.bootstrap_servers, "topics.create api_versions.advertised")
        assert cluster.topics() == []
    assert (done.returncode, causes(report)) == (1, {"CreateTopics/unusable": "serious"})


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


def test_an_api_that_always_fails_costs_one_timeout_for_each_run(tmp_path):
    """The case has 88 Produce requests. Retrying each until the timeout would send about 2,000."""
    with Cluster(config=STRICT) as cluster:
        fault = cluster.fault("error", times=0, api="Produce", error="NOT_LEADER_OR_FOLLOWER")
        done, report = run(tmp_path, cluster.bootstrap_servers, "everyday.idempotence")
        assert 88 < fault.hits < 700
    assert causes(report)["Produce/fails/NOT_LEADER_OR_FOLLOWER"] == "serious"
    assert "[serious, not yet confirmed] everyday.idempotence: Produce fails" in done.stderr
