"""A script that runs steps on a `Cluster`, as a test would, and prints the CPU seconds of each.

It reads one step from each line of its input. It imports nothing from `compat`, so any version of klamm can run it.
"""

from __future__ import annotations

import itertools
import json
import sys
import threading
import time
import urllib.request
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

from klamm.testing import Cluster

_TIMEOUT_S: Final = 200
_WAIT_S: Final = 1
_SHORT_WAIT_S: Final = 0.1


def register(registry_url: str, topic: str, kind: str, schema: str) -> None:
    body = json.dumps({"schemaType": kind, "schema": schema}).encode()
    url = f"{registry_url}/subjects/{topic}-value/versions"
    request = urllib.request.Request(url, body, {"Content-Type": "application/json"})
    urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request).close()


def _cpu_s(work: Callable[[], object]) -> float:
    began_s = time.process_time()
    work()
    return time.process_time() - began_s


def _waiting_cpu_s(cluster: Cluster, step: str, topic: str, values: list[Any]) -> float:
    """Return the CPU time of one second of waiting for a record that never comes.

    A wait first reads the topic, and its failure explains itself. The second that counts lies between the two.
    """
    present = [{"value": {"id": value["id"]}} for value in values]

    def wait(timeout_s: float) -> None:
        with suppress(TimeoutError, AssertionError):
            if step == "predicate":
                cluster.records(topic, where=lambda record: record.value == b"", timeout=timeout_s)
            elif step == "expect":
                cluster.expect(topic, [*present, {"key": "missing"}], timeout=timeout_s)
            else:
                cluster.until(lambda: False, timeout=timeout_s)

    began_s = time.monotonic()
    wait(_SHORT_WAIT_S)
    reading_s = 1.5 * (time.monotonic() - began_s)
    waiting = threading.Thread(target=wait, args=[reading_s + _WAIT_S + _SHORT_WAIT_S])
    waiting.start()
    time.sleep(reading_s)
    cpu_s = _cpu_s(lambda: time.sleep(_WAIT_S))
    waiting.join()
    return cpu_s


def _run(cluster: Cluster, topic: str, step: str, values: list[Any], kind: str, schema: str) -> float:
    if step == "produce-one":
        return _cpu_s(lambda: [cluster.produce(topic, value, key=value["customer"]) for value in values])
    if step == "produce-stamped":
        now_ms = time.time_ns() // 1_000_000
        rows: Any = [{"key": value["customer"], "value": value, "timestamp": now_ms} for value in values]
        return _cpu_s(lambda: cluster.produce(topic, records=rows, timeout=_TIMEOUT_S))
    if kind:
        register(cluster.registry_url, topic, kind, schema)
    choice = "latest" if kind else None
    producing_s = _cpu_s(lambda: cluster.produce(topic, values=values, value_schema=choice, timeout=_TIMEOUT_S))
    if step == "produce":
        return producing_s
    if step != "records":
        return _waiting_cpu_s(cluster, step, topic, values)
    records: list[Any] = []
    reading_s = _cpu_s(lambda: records.extend(cluster.records(topic, decode=True, timeout=_TIMEOUT_S)))
    assert [record.value for record in records] == values
    return reading_s


def main() -> None:
    numbers = itertools.count()
    with Cluster(registry=True) as cluster:
        for line in sys.stdin:
            step, values, kind, schema = json.loads(line)
            if step in ("expect", "until") and not hasattr(cluster, step):  # an older version
                print("nan", flush=True)
                continue
            topic = f"orders-{next(numbers)}"
            cluster.create_topic(topic)
            print(_run(cluster, topic, step, values, kind, schema), flush=True)
            cluster.delete_topic(topic)


if __name__ == "__main__":
    main()
