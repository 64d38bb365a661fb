"""Tests that client suites, pytest and scripts leave the data of a running server unchanged."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from compat.clients.scenario import free_name
from compat.harness.access import connect
from compat.harness.external import ExternalTarget
from compat.harness.fitting import fit
from compat.harness.klamm_cluster import KlammCluster
from compat.harness.waiting import wait_until
from compat.kit.guard.gate import INVALID_NAME, NOT_CONFINED, gated
from compat.kit.guard.guarded_runs import OF_CLUSTER, run_harmless, score_card, with_owner
from compat.kit.guard.owner import Owner
from klamm.kproto.messages.delete_topics import DeleteTopicsRequest, DeleteTopicsResponse
from klamm.kproto.messages.metadata import MetadataRequest, MetadataResponse


@pytest.fixture(scope="module")
def klamm() -> Iterator[str]:
    yield from with_owner(KlammCluster(3, OF_CLUSTER))


def test_suites_run_within_the_prefix_or_not_at_all(klamm: str, tmp_path: Path) -> None:
    report, _ = score_card(klamm, tmp_path, ("aiokafka", "mirror_maker"), "--against", "klamm")
    rows = {row["suite"]: row for row in report["suites"]}
    assert (rows["aiokafka"]["target"]["passed"] > 5, rows["aiokafka"]["target"]["failed"]) == (True, {})
    assert (rows["aiokafka"]["lost"], rows["aiokafka_steps"]["target"]["failed"]) == ({}, {})
    assert INVALID_NAME in rows["aiokafka_steps"]["target"]["skipped"].values()
    assert rows["mirror_maker"]["not_run"] == NOT_CONFINED


def test_pytest_and_scripts_are_guarded(klamm: str) -> None:
    tests = ["compat/clients/test_clients.py", "compat/clients/java/test_tools_configs.py", "--client", "kafka_python"]
    chosen = ["-k", "none-plain or tools_configs", "-rs", "-p", "no:cacheprovider"]
    out = run_harmless(klamm, [sys.executable, "-m", "pytest", *tests, *chosen, "--target", klamm])
    assert "1 passed" in out
    assert NOT_CONFINED in out
    assert NOT_CONFINED in run_harmless(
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
