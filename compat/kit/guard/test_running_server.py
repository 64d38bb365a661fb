"""Tests that the kit scores a server that holds someone else's data, and leaves that data unchanged."""

from __future__ import annotations

import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from compat.features.proxy.running import RunningProxy
from compat.harness import providers
from compat.harness.external import ExternalTarget
from compat.harness.kafka_cluster import KafkaCluster
from compat.harness.kafka_jars import ROOT
from compat.harness.klamm_cluster import KlammCluster
from compat.harness.targets import KlammTarget
from compat.harness.waiting import wait_until
from compat.kit.guard.guarded_runs import OF_CLUSTER, kit_command, run_process, score_card, with_owner
from compat.kit.guard.owner import SETTINGS, Owner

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


@pytest.fixture(scope="module")
def klamm() -> Iterator[str]:
    yield from with_owner(KlammCluster(3, OF_CLUSTER))


@pytest.fixture
def kafka() -> Iterator[str]:
    yield from with_owner(KafkaCluster(3, OF_CLUSTER))


def test_cases_change_nothing_and_follow_leaders(klamm: str, tmp_path: Path) -> None:
    page = tmp_path / "card.html"
    cases = (*HARMFUL, *UNTIDY, *ROUTED, "random_requests.DeleteGroups")
    options = ("--against", "klamm", "--no-suites", "--random", "3", "--html", str(page))
    report, table = score_card(klamm, tmp_path, cases, *options)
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
    command = kit_command(klamm, ("consumer_groups.*", "streams_groups.*"), "--against", "klamm", "--no-suites")
    command = ["env", "--default-signal=INT", *command] if sys.platform == "linux" else command  # for background jobs
    with subprocess.Popen(command, cwd=ROOT, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as run:
        wait_until(lambda: len(owner.do("ListGroups").groups) > groups + 1, "the run has groups", timeout_s=90)
        run.send_signal(number)
        errors = run.communicate()[1]
    assert (run.returncode, errors.splitlines()[-1]) == (128 + number, "klamm compat: interrupted")
    assert Owner(klamm).state() == before


def test_a_disposable_server_gets_every_request() -> None:
    with KlammTarget(SETTINGS) as server:
        Owner(server.bootstrap).move_in()
        run_process(
            kit_command(server.bootstrap, ["acls.on_brokers"], "--against", "klamm", "--no-suites", "--disposable")
        )
        assert Owner(server.bootstrap).state()["acls"] == []


def test_one_message_if_a_policy_refuses_topics(tmp_path: Path) -> None:
    fault = ("--fault", "api=CreateTopics,do=error,error=POLICY_VIOLATION")
    with KlammTarget() as server, RunningProxy(server.bootstrap, tmp_path, *fault) as proxy:
        done = run_process(kit_command(proxy.address, ["fetch.*"], "--against", "klamm", "--no-suites"))
    (message,) = done.stderr.splitlines()
    assert (done.returncode, "refuses to create" in message, "POLICY_VIOLATION" in message) == (2, True, True)


def test_a_host_may_be_called_kafka() -> None:
    assert isinstance(providers.make("kafka:9092", {}), ExternalTarget)


def test_no_run_where_topics_cannot_be_deleted() -> None:
    with KlammTarget({"delete.topic.enable": "false"}) as server:
        done = run_process(kit_command(server.bootstrap, ["fetch.*"], "--against", "klamm", "--no-suites"))
    assert done.returncode == 2
    assert "TOPIC_DELETION_DISABLED" in done.stderr


@pytest.mark.soak("starts real Kafka")
@pytest.mark.needs("java", "mvn")
@pytest.mark.timeout(3600)
def test_the_whole_kit_with_three_brokers_of_kafka(kafka: str, tmp_path: Path) -> None:
    report, table = score_card(kafka, tmp_path, ())
    print(table)
    assert report["equal"] > 0.9 * report["answers"] > 10_000
    assert [row["suite"] for row in report["suites"] if row["lost"]] == []
    assert sum(row["target"]["passed"] for row in report["suites"] if "target" in row) > 50
