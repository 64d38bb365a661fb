"""`python -m compat.bench.idle_controls PYTHON` compares `records`, `offsets` and `reset` on an idle cluster.

PYTHON belongs to an environment with another version of klamm. Both clusters run at once and are called in turns,
because a machine's speed drifts by more than the difference. The result is the median of the differences.
"""

from __future__ import annotations

import argparse
import json
import statistics
import subprocess
import sys
import tempfile
from contextlib import ExitStack
from typing import Any, Final

_CALLS: Final = {"records": 300, "offsets": 300, "reset": 80}
_LAYOUTS: Final[dict[str, dict[str, Any]]] = {
    "one broker": {},
    "three brokers": {"brokers": 3},
    "three processes": {"brokers": 3, "process": True},
}
_HOST: Final = """
import json, sys, time
from klamm.testing import Cluster
with Cluster(topics=["orders:3"], **json.loads(sys.argv[1])) as cluster:
    cluster.produce("orders", values=["tea"] * 10)
    cluster.seek("billing", "orders", to="earliest")
    arguments = {"records": ["orders"], "offsets": ["billing"], "reset": []}
    for name in map(str.strip, sys.stdin):
        getattr(cluster, name)(*arguments[name])  # this one warms the caches that the other cluster has used
        began = time.perf_counter()
        getattr(cluster, name)(*arguments[name])
        print(1000 * (time.perf_counter() - began), flush=True)
"""


def _time_ms(host: subprocess.Popen[str], control: str) -> float:
    assert host.stdin is not None and host.stdout is not None
    print(control, file=host.stdin, flush=True)
    return float(host.stdout.readline())


def _compare(layout: str, other_python: str) -> None:
    with ExitStack() as stack:
        folder = stack.enter_context(tempfile.TemporaryDirectory())  # so that neither imports klamm from here
        hosts = []
        for python in (other_python, sys.executable):
            command = [python, "-c", _HOST, json.dumps(_LAYOUTS[layout])]
            host = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, cwd=folder)
            hosts.append(stack.enter_context(host))
        for control, calls in _CALLS.items():
            other_ms, differences_ms = [], []
            for number in range(calls):
                order = reversed(hosts) if number % 2 else hosts
                times_ms = {host: _time_ms(host, control) for host in order}
                other_ms.append(times_ms[hosts[0]])
                differences_ms.append(times_ms[hosts[1]] - times_ms[hosts[0]])
            other, difference = statistics.median(other_ms), statistics.median(differences_ms)
            print(f"{layout}, {control}: {difference:+.2f} ms against {other:.2f} ms", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description="Compare the time of controls with another version of klamm.")
    parser.add_argument("python", help="the absolute path of the other version's Python")
    other_python = parser.parse_args().python
    for layout in _LAYOUTS:
        _compare(layout, other_python)


if __name__ == "__main__":
    main()
