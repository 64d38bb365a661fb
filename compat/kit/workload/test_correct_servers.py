"""Kafka and klamm keep every guarantee: with one broker and with three, with and without a restart."""

import os

import pytest

from compat.harness.external import ExternalTarget
from compat.harness.kafka_cluster import KafkaCluster
from compat.harness.klamm_cluster import KlammCluster
from compat.history.anomalies import Kind
from compat.kit.workload import load
from compat.kit.workload.checks import CHECKS
from compat.kit.workload.restart_command import restart_command

RUNS = int(os.environ.get("KLAMM_WORKLOAD_RUNS", "2"))


def has_skipped_markers(cluster, prefix):
    """Return whether Kafka has logged its bug: just after its start, it can take a partition for deleted."""
    lines = (line for node in cluster.brokers for line in node.log_file.read_text(errors="replace").splitlines())
    return any("Couldn't find leader endpoint" in line and prefix in line for line in lines)


def problems(cluster, command):
    with ExternalTarget(cluster.brokers[0].bootstrap) as target:
        target.probe_topics()
        names = [name for name, check in CHECKS.items() if command or not check.needs_restart]
        outcome = load.run(target, names, load.Options(20, command), lambda text: None)
    found = [
        f"{name}: {text}"
        for name, run in outcome.checks.items()
        for text in [*(run.ledger.violations if run.ledger else ()), run.gap, outcome.restart_error]
        if text
    ]
    print(f"{outcome.restarted} restarted: {found}", flush=True)
    if found and has_skipped_markers(cluster, target.server.guard.prefix):
        effects = Kind.BLOCKED_READER.summary, Kind.STUCK_TRANSACTION.summary, "UNSTABLE_OFFSET_COMMIT"
        return [each for each in found if not any(effect in each for effect in effects)]
    return found


@pytest.mark.soak("many runs on klamm and on real Kafka")
@pytest.mark.timeout(300 * RUNS)
@pytest.mark.parametrize("has_restart", [False, True], ids=["steady", "restart"])
@pytest.mark.parametrize("brokers", [1, 3], ids=["one", "three"])
@pytest.mark.parametrize("kind", [KlammCluster, KafkaCluster], ids=["klamm", "kafka"])
def test_no_anomaly_and_no_gap(kind, brokers, has_restart):
    turns = []

    def restart():
        """Kill all brokers in every second run, and one of them otherwise."""
        turns.append(None)
        nodes = [*cluster.nodes] if len(turns) % 2 else [[*cluster.nodes][len(turns) // 2 % brokers]]
        for node in nodes:
            cluster.kill(node)
        cluster.start(nodes)

    with kind(brokers) as cluster, restart_command(restart) as command:
        assert [problems(cluster, command if has_restart else "") for _ in range(RUNS)] == [[]] * RUNS
