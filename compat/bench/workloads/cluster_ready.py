"""Measures the startup time of `klamm.testing.Cluster`: for a process's first cluster, including imports, and for a
later cluster.
"""

from __future__ import annotations

import json
import subprocess

from compat.bench.brokers import ON_DISK, Klamm
from compat.bench.side import RUN_TIMEOUT_S, Side
from compat.bench.subject import Figures, Length, Subject

_PROGRAM = """
import time
began, used = time.perf_counter(), time.process_time()
from klamm.testing import Cluster
with Cluster():
    first, cpu = time.perf_counter() - began, time.process_time() - used
began = time.perf_counter()
with Cluster():
    print([first, cpu, time.perf_counter() - began])
"""


class ClusterReady(Subject):
    name = "cluster"
    sides = ON_DISK
    has_own_brokers = warms_itself = True

    def measure(self, side: Side, length: Length) -> Figures:
        klamm = side.target
        assert isinstance(klamm, Klamm)
        command = [klamm.python, "-c", _PROGRAM]
        first, cpu, further = json.loads(
            subprocess.check_output(command, cwd=klamm.tree, env=klamm.environment, timeout=RUN_TIMEOUT_S)
        )
        return {"cluster_first_ms": first * 1e3, "cluster_first_cpu_ms": cpu * 1e3, "cluster_ready_ms": further * 1e3}
