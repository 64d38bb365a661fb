"""Tests that the kit scores a server that holds someone else's data, and leaves that data unchanged."""

from __future__ import annotations

import json
import signal
import subprocess
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import pytest

from compat.clients.scenario import free_name
from compat.features.proxy.running import RunningProxy
from compat.harness import providers
from compat.harness.access import connect
from compat.harness.cluster import ClusterTarget
from compat.harness.external import ExternalTarget
from compat.harness.fitting import fit
from compat.harness.kafka_cluster import KafkaCluster
from compat.harness.kafka_jars import ROOT
from compat.harness.klamm_cluster import KlammCluster
from compat.harness.targets import KlammTarget
from compat.harness.waiting import wait_until
from compat.kit import pairs
from compat.kit.guard.gate import INVALID_NAME, NOT_CONFINED, gated
from compat.kit.guard.owner import SETTINGS, Owner
from klamm.kproto.messages.delete_topics import DeleteTopicsRequest, DeleteTopicsResponse
from klamm.kproto.messages.metadata import MetadataRequest, MetadataResponse

OF_CLUSTER = {
    **{name: value for name, value in pairs.SETTINGS.items() if name != "broker.session.timeout.ms"},
    **SETTINGS,
    "default.replication.factor": "3",
}
HARMFUL = (
    "acls.*", "client_quotas.set_and_described", "scram_credentials.life", "configs.incremental_resources",
    "configs.incremental_group_and_metrics", "feature_levels.several", "placement.elect_all_leaders",
    "sessions.*", "odd_frames.sizes", "topics.colliding_names", "groups.unknown_groups", "transactions.offsets",
)  # fmt: skip
"""Cases that would change the server's existing data if there were no guard."""
UNTIDY = (
    "consumer_groups.static_consumers", "share_groups.settings_of_share_groups", "share_fetch.two_members",
    "streams_groups.internal_topics", "pending_offsets.members", "transactions.partitions", "groups.wrong_joins",
)  # fmt: skip
"""Cases that leave members, settings, open transactions and topics that the server has created."""
ROUTED = (
    "offsets.commits_of_members",
    "fetch.two_partitions_share_the_limit",
    "transactions.fencing",
    "groups.two_members",
)


def _with_owner(cluster: ClusterTarget) -> Iterator[str]:
    with cluster:
        address = cluster.brokers[1].bootstrap
        Owner(address).move_in()
        yield address


@pytest.fixture(scope="module")
def klamm() -> Iterator[str]:
    yield from _with_owner(KlammCluster(3, OF_CLUSTER))


@pytest.fixture
def kafka() -> Iterator[str]:
    yield from _with_owner(KafkaCluster(3, OF_CLUSTER))


def _command(address: str, cases: Sequence[str], *more: str) -> list[str]:
    only = [f"--only={name}" for name in cases]
    return [sys.executable, "-m", "klamm", "compat", "run", "--bootstrap", address, *only, *more]


def _run(command: Sequence[str]) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)


def _harmless(address: str, command: Sequence[str]) -> str:
    """Run a command, assert that the server's state is unchanged, and return the command's output."""
    before = Owner(address).state()
    assert (before["offset -2 of ledger"], before["offset -1 of ledger"]) == (0, 100)
    done = _run(command)
    assert done.returncode in (0, 1), done.stderr
    assert "Traceback" not in done.stderr
    assert Owner(address).state() == before
    return done.stdout


def _card(address: str, tmp_path: Path, cases: Sequence[str], *more: str) -> tuple[dict[str, Any], str]:
    table = _harmless(address, _command(address, cases, "--json", str(tmp_path / "card.json"), *more))
    report: dict[str, Any] = json.loads((tmp_path / "card.json").read_text())
    assert report["broken"] == {}
    return report, table


def test_cases_change_nothing_and_follow_leaders(klamm: str, tmp_path: Path) -> None:
    page = tmp_path / "card.html"
    cases = (*HARMFUL, *UNTIDY, *ROUTED, "random_requests.DeleteGroups")
    options = ("--against", "klamm", "--no-suites", "--random", "3", "--html", str(page))
    report, table = _card(klamm, tmp_path, cases, *options)
    by_case = {row["case"]: row for row in report["by_case"]}
    for name in ROUTED:
        assert (by_case[name]["unexplained"], by_case[name].get("cut"), by_case[name]["equal"] > 3) == (0, None, True)
    reason = "DeleteAcls has a filter that can match ACLs of others"
    assert by_case["acls.on_brokers"]["skipped"][reason] > 0
    assert "--disposable also sends the requests that the guard has stopped" in table
    assert reason in page.read_text()
    assert by_case["sessions.two-members"]["cut"] == "the guard cannot check replayed sessions"


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_an_interrupted_run_cleans_up(klamm: str, number: int) -> None:
    owner = Owner(klamm)
    before, groups = owner.state(), len(owner.do("ListGroups").groups)
    command = _command(klamm, ("consumer_groups.*", "streams_groups.*"), "--against", "klamm", "--no-suites")
    command = ["env", "--default-signal=INT", *command] if sys.platform == "linux" else command  # for background jobs
    with subprocess.Popen(command, cwd=ROOT, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as run:
        wait_until(lambda: len(owner.do("ListGroups").groups) > groups + 1, "the run has groups", timeout_s=90)
        run.send_signal(number)
        errors = run.communicate()[1]
    assert (run.returncode, errors.splitlines()[-1]) == (128 + number, "klamm compat: interrupted")
    assert Owner(klamm).state() == before


def test_suites_run_within_the_prefix_or_not_at_all(klamm: str, tmp_path: Path) -> None:
    report, _ = _card(klamm, tmp_path, ("aiokafka", "mirror_maker"), "--against", "klamm")
    rows = {row["suite"]: row for row in report["suites"]}
    assert (rows["aiokafka"]["target"]["passed"] > 5, rows["aiokafka"]["target"]["failed"]) == (True, {})
    assert (rows["aiokafka"]["lost"], rows["aiokafka_steps"]["target"]["failed"]) == ({}, {})
    assert INVALID_NAME in rows["aiokafka_steps"]["target"]["skipped"].values()
    assert rows["mirror_maker"]["not_run"] == NOT_CONFINED


def test_pytest_and_scripts_are_guarded(klamm: str) -> None:
    tests = ["compat/clients/test_clients.py", "compat/clients/java/test_tools_configs.py", "--client", "kafka_python"]
    chosen = ["-k", "none-plain or tools_configs", "-rs", "-p", "no:cacheprovider"]
    out = _harmless(klamm, [sys.executable, "-m", "pytest", *tests, *chosen, "--target", klamm])
    assert "1 passed" in out
    assert NOT_CONFINED in out
    assert NOT_CONFINED in _harmless(
        klamm, [sys.executable, "-m", "compat.clients.scripted", "mirror_maker", "--target", klamm]
    )


def test_no_client_gets_past_the_gate(klamm: str) -> None:
    before = Owner(klamm).state()
    with ExternalTarget(klamm) as server, gated(server) as (gate, refusals), connect(gate.bootstrap, 20, "c") as wire:
        request = fit(MetadataRequest, 12, topics=[{"name": free_name("topic")}], allow_auto_topic_creation=True)
        ports = {broker.port for broker in wire.ask(request, 12, MetadataResponse).brokers}
        assert len(ports - {port for _, port in server.server.brokers.values()}) == 3
        with pytest.raises(ConnectionError):
            wire.ask(DeleteTopicsRequest(topic_names=["ledger"], timeout_ms=5000), 4, DeleteTopicsResponse)
        wait_until(lambda: refusals == ["DeleteTopics names a topic without the prefix of the run"])
    assert Owner(klamm).state() == before


def test_a_disposable_server_gets_every_request() -> None:
    with KlammTarget(SETTINGS) as server:
        Owner(server.bootstrap).move_in()
        _run(_command(server.bootstrap, ["acls.on_brokers"], "--against", "klamm", "--no-suites", "--disposable"))
        assert Owner(server.bootstrap).state()["acls"] == []


def test_one_message_if_a_policy_refuses_topics(tmp_path: Path) -> None:
    fault = ("--fault", "api=CreateTopics,do=error,error=POLICY_VIOLATION")
    with KlammTarget() as server, RunningProxy(server.bootstrap, tmp_path, *fault) as proxy:
        done = _run(_command(proxy.address, ["fetch.*"], "--against", "klamm", "--no-suites"))
    (message,) = done.stderr.splitlines()
    assert (done.returncode, "refuses to create" in message, "POLICY_VIOLATION" in message) == (2, True, True)


def test_a_host_may_be_called_kafka() -> None:
    assert isinstance(providers.make("kafka:9092", {}), ExternalTarget)


def test_no_run_where_topics_cannot_be_deleted() -> None:
    with KlammTarget({"delete.topic.enable": "false"}) as server:
        done = _run(_command(server.bootstrap, ["fetch.*"], "--against", "klamm", "--no-suites"))
    assert done.returncode == 2
    assert "TOPIC_DELETION_DISABLED" in done.stderr


@pytest.mark.soak("starts real Kafka")
@pytest.mark.needs("java", "mvn")
@pytest.mark.timeout(3600)
def test_the_whole_kit_with_three_brokers_of_kafka(kafka: str, tmp_path: Path) -> None:
    report, table = _card(kafka, tmp_path, ())
    print(table)
    assert report["equal"] > 0.9 * report["answers"] > 10_000
    assert [row["suite"] for row in report["suites"] if row["lost"]] == []
    assert sum(row["target"]["passed"] for row in report["suites"] if "target" in row) > 50
