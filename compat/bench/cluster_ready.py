"""How long a test waits for `klamm.testing.Cluster`."""

from __future__ import annotations

import subprocess
import sys
import time

from compat.bench.side import Side
from compat.bench.subject import Figures, Length, Subject
from klamm.testing import Cluster

_FIRST = """
import time
begin = time.perf_counter()
from klamm.testing import Cluster
with Cluster():
    print((time.perf_counter() - begin) * 1e3)
"""


class ClusterReady(Subject):
    """Kafka has nothing like it: only klamm is measured."""

    name = "cluster"

    def prepare(self, side: Side, length: Length) -> None:
        if side.name == "klamm":
            self.measure(side, length)

    def measure(self, side: Side, length: Length) -> Figures:
        if side.name != "klamm":
            return {}
        begin = time.perf_counter()
        cluster = Cluster().start()
        taken_ms = (time.perf_counter() - begin) * 1e3
        cluster.stop()
        first_ms = float(subprocess.check_output([sys.executable, "-c", _FIRST]))
        return {"cluster_ready_ms": taken_ms, "cluster_first_ms": first_ms}
