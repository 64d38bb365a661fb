"""`python -m compat.bench --cluster` benchmarks three-node clusters of klamm and Kafka.

For replicated writes and failovers, both clusters run at once and are measured alternately. For scaling by partition
count only one runs at a time, because its 30,000 replicas would distort the other cluster's results.
"""

from __future__ import annotations

import time
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from compat.bench.cluster_side import ClusterSide, fresh_cluster
from compat.bench.metrics import CLUSTER_SIZES
from compat.bench.run import Run, note
from compat.bench.subject import SHORT, WARM, Length, Subject
from compat.bench.workloads.cluster_scale import scale
from compat.bench.workloads.failover import ControllerKilled, ControllerStopped, LeaderKilled, LeaderStopped
from compat.bench.workloads.replicated import ReplicatedJava, ReplicatedLibrdkafka, ReplicatedRate
from compat.bench.workloads.transactions import ReplicatedTransactions

SIDES = ("klamm", "kafka")
SUBJECTS: tuple[Subject, ...] = (
    ReplicatedJava(), ReplicatedLibrdkafka(), ReplicatedRate(), ReplicatedTransactions(),
    LeaderKilled(), LeaderStopped(), ControllerKilled(), ControllerStopped(),
)  # fmt: skip
WARMERS: tuple[Subject, ...] = (ReplicatedJava(), ReplicatedLibrdkafka(), ReplicatedRate())
WARM_ROUNDS = 2
SCALES = tuple(f"cluster-{size}" for size in CLUSTER_SIZES)
NAMES = (*(subject.name for subject in SUBJECTS), *SCALES)


def bench(run: Run, wanted: Sequence[str], length: Length, loadgen: Path, sides: Sequence[str]) -> None:
    subjects = [subject for subject in SUBJECTS if subject.name in wanted]
    if subjects:
        with ExitStack() as running:
            started = []
            for name in sides:
                cluster = fresh_cluster(name)
                running.callback(cluster.remove)
                cluster.start()
                started.append(ClusterSide(cluster, loadgen))
            _warm(started, SHORT if length is SHORT else WARM)
            for subject in subjects:
                note(subject.name)
                run.measure(subject, started)
    for size, scale_name in zip(CLUSTER_SIZES, SCALES, strict=True):
        for name in sides if scale_name in wanted else ():
            note(f"{scale_name} {name}")
            with run.attempt(f"{scale_name} {name}"):
                for key, value in scale(name, size, loadgen).items():
                    run.samples.setdefault(key, {})[name] = [value]


def _warm(sides: Sequence[ClusterSide], length: Length) -> None:
    for subject in WARMERS:
        note(f"warming: {subject.name}")
        for side in sides:
            subject.prepare(side, length)
            for _ in range(WARM_ROUNDS):
                subject.measure(side, length)
            subject.clean(side)
    time.sleep(1)
