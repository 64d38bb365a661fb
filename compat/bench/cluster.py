"""`python -m compat.bench --cluster` benchmarks three-node clusters of klamm and Kafka.

For replicated writes and failovers, both clusters run at once and are measured alternately. For scaling by partition
count only one runs at a time, because its 30,000 replicas would distort the other cluster's results.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from compat.bench.brokers import is_before
from compat.bench.cluster_side import ClusterSide, fresh_cluster
from compat.bench.metrics import CLUSTER_SIZES
from compat.bench.run import Run, note
from compat.bench.subject import Subject
from compat.bench.workloads.cluster_scale import scale
from compat.bench.workloads.failover import ControllerKilled, ControllerStopped, LeaderKilled, LeaderStopped
from compat.bench.workloads.replicated import ReplicatedJava, ReplicatedLibrdkafka, ReplicatedRate, ReplicatedTiny
from compat.bench.workloads.transactions import ReplicatedTransactions
from compat.harness.kafka_jars import ROOT

SUBJECTS: tuple[Subject, ...] = (
    ReplicatedTiny(), ReplicatedJava(), ReplicatedLibrdkafka(), ReplicatedRate(), ReplicatedTransactions(),
    LeaderKilled(), LeaderStopped(), ControllerKilled(), ControllerStopped(),
)  # fmt: skip
SCALES = tuple(f"cluster-{size}" for size in CLUSTER_SIZES)
NAMES = (*(subject.name for subject in SUBJECTS), *SCALES)


def bench(run: Run, wanted: Sequence[str], loadgen: Path, sides: Sequence[str], before: Path | None = None) -> None:
    """`before` is the checkout of the sides "before" and "before-pure"."""
    trees = {name: before if before and is_before(name) else ROOT for name in sides}
    subjects = [subject for subject in SUBJECTS if subject.name in wanted]
    if subjects:
        with run.attempt("clusters"), ExitStack() as running:
            started = []
            for name in sides:
                cluster = fresh_cluster(name, tree=trees[name])
                running.callback(cluster.remove)
                cluster.start()
                started.append(ClusterSide(cluster, loadgen, name))
            if subjects[0] is not SUBJECTS[0]:
                run.warm_up(SUBJECTS[0], started)
            for subject in subjects:
                note(subject.name)
                run.measure(subject, started)
    for size, scale_name in zip(CLUSTER_SIZES, SCALES, strict=True):
        for name in sides if scale_name in wanted else ():
            note(f"{scale_name} {name}")
            with run.attempt(f"{scale_name} {name}"):
                for key, value in scale(name, size, loadgen, trees[name]).items():
                    run.samples.setdefault(key, {})[name] = [value]
