"""`python -m compat.bench.steady_memory` measures whether a broker's memory stays level under mixed load. Linux only.

Producers, consumers of both group protocols and transactions come and go, while two console windows are open: one stays
on the first page, and one visits the others. Retention bounds the stored data. The exit status is 1 if the resident
memory in the last sixth of the time is more than 10 % above that in the second sixth: minutes 10 to 20 of an hour.
"""

from __future__ import annotations

import argparse
import http.client
import json
import statistics
import subprocess
import sys
import tempfile
import time
from collections import Counter, deque
from collections.abc import Callable, Sequence
from contextlib import closing
from itertools import count, cycle
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote, urlsplit

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from compat.bench.measure import Memory, cpu_s, memory
from compat.harness.waiting import wait_until_ready

_GROWTH_MAX: Final = 0.10
_TIMEOUT_S: Final = 60
_OPTIONS: Final = (
    "--port=0", "--http=0", "--topic=orders:6", "--topic=invoices:3", "--topic=prices:1:1:compact",
    "--log-level=warning", "--override=log.retention.ms=180000", "--override=log.roll.ms=60000",
    "--override=log.retention.check.interval.ms=30000",
)  # fmt: skip
_GROUPS: Final = {"billing": "classic", "shipping": "consumer"}
_SCHEMA: Final = json.dumps({"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]})


def _live(*paths: str, every_ms: int = 2000) -> str:
    return f"/api/live?every={every_ms}" + "".join(f"&watch={quote(f'/api/{path}')}" for path in paths)


_FIRST_PAGE: Final = (_live("topics"), _live("observations"))
_OTHER_PAGES: Final = (
    (_live("topic?name=orders"), "/api/records/stream?topic=orders&follow=true"),
    (_live("groups"),),
    (_live("group?id=billing"), _live("rebalances?group=billing", every_ms=1000)),
    (_live("connections", every_ms=500),),
    ("/api/activity",),
    (_live("brokers", every_ms=3000),),
    (_live("acls"),),
)
"""The streams that each page polls."""


class _Browser:
    """A browser window, which polls the streams of one page."""

    def __init__(self, url: str) -> None:
        self._connection = http.client.HTTPConnection(urlsplit(url).netloc, timeout=_TIMEOUT_S)
        self._polls: list[str] = []

    def ask(self, path: str, body: object = None) -> bytes:
        method, text = ("GET", None) if body is None else ("POST", json.dumps(body))
        self._connection.request(method, path, text, {"Content-Type": "application/json"})
        response = self._connection.getresponse()
        content = response.read()
        if response.status != 200:
            raise RuntimeError(f"{path}: status {response.status}: {content!r}")
        return content

    def show(self, streams: Sequence[str]) -> None:
        for poll in self._polls:
            self.ask("/api/polls/end", {"id": poll})
        self._connection.close()
        self.ask("/console/")
        self._polls = [json.loads(self.ask("/api/polls", {"path": path}))["id"] for path in streams]

    def poll(self) -> None:
        for poll in self._polls:
            if (result := json.loads(self.ask("/api/polls/next", {"id": poll})))["done"]:
                raise RuntimeError(f"a page's stream has ended: {result['events']}")


class _Load:
    """The clients. `jobs` has each piece of work with its period in seconds, and `done` counts what has succeeded."""

    def __init__(self, ready: dict[str, Any]) -> None:
        self._settings = {"bootstrap.servers": ready["bootstrap_servers"], "log_level": 3}
        self._numbers, self._pages = count(), cycle(_OTHER_PAGES)
        self.done: Counter[str] = Counter()
        self._producer = Producer(self._settings | {"linger.ms": 0, "enable.idempotence": True})
        self._members = {group: deque(self._member(group) for _ in range(2)) for group in _GROUPS}
        self._replace_transactional()
        self._first, self._other = _Browser(ready["console"]), _Browser(ready["console"])
        self._first.show(_FIRST_PAGE)
        self.jobs: dict[Callable[[], object], float] = {
            self._produce: 0.02,
            self._consume: 0.2,
            self._transact: 0.5,
            self._first.poll: 1,
            self._other.poll: 0.5,
            self._produce_once: 3,
            self._use_services: 15,
            self._replace_members: 17,
            lambda: self._other.show(next(self._pages)): 20,
            self._replace_transactional: 23,
            self._create_and_delete_topic: 30,
        }

    def _member(self, group: str) -> Consumer:
        settings = {"group.id": group, "group.protocol": _GROUPS[group], "auto.commit.interval.ms": 1000}
        consumer = Consumer(self._settings | settings | {"fetch.wait.max.ms": 200, "fetch.min.bytes": 2000})
        consumer.subscribe(["orders", "invoices"])
        self.done["consumers"] += 1
        return consumer

    def _delivered(self, error: object, _: object) -> None:
        self.done["records produced" if error is None else "records refused"] += 1

    def _produce(self) -> None:
        number = next(self._numbers)
        topic = "orders" if number % 10 else "prices"
        self._producer.produce(topic, b"v" * (100 + number % 900), b"%d" % (number % 500), on_delivery=self._delivered)
        self._producer.poll(0)

    def _consume(self) -> None:
        for members in self._members.values():
            for member in members:
                self.done["records consumed"] += sum(each.error() is None for each in member.consume(1000, 0))

    def _transact(self) -> None:
        producer = self._transactional
        producer.begin_transaction()
        producer.produce("invoices", b"i" * 200, on_delivery=self._delivered)
        offsets = [TopicPartition("orders", 0, self.done["transactions"])]
        producer.send_offsets_to_transaction(offsets, self._offsets_group, _TIMEOUT_S)
        producer.flush(_TIMEOUT_S)
        (producer.commit_transaction if self.done["transactions"] % 5 else producer.abort_transaction)(_TIMEOUT_S)
        self.done["transactions"] += 1

    def _replace_transactional(self) -> None:
        self._transactional = Producer(self._settings | {"transactional.id": "invoicing", "linger.ms": 0})
        self._transactional.init_transactions(_TIMEOUT_S)
        self._transactional.list_topics("invoices", _TIMEOUT_S)
        with closing(Consumer(self._settings | {"group.id": "invoicing"})) as consumer:
            self._offsets_group = consumer.consumer_group_metadata()

    def _produce_once(self) -> None:
        producer = Producer(self._settings | {"compression.type": "lz4"})
        producer.produce("orders", b"o" * 20_000, on_delivery=self._delivered)
        producer.flush(_TIMEOUT_S)
        self.done["short-lived producers"] += 1

    def _replace_members(self) -> None:
        for group, members in self._members.items():
            members.popleft().close()
            members.append(self._member(group))

    def _create_and_delete_topic(self) -> None:
        admin, name = AdminClient(self._settings), f"scratch-{next(self._numbers)}"
        admin.create_topics([NewTopic(name, 2)])[name].result(_TIMEOUT_S)
        admin.delete_topics([name])[name].result(_TIMEOUT_S)
        self.done["topics"] += 1

    def _use_services(self) -> None:
        self._other.ask("/metrics")
        self._other.ask("/subjects/orders-value/versions", {"schema": _SCHEMA})
        self._other.ask("/topics/orders/partitions")

    def close(self) -> None:
        for members in self._members.values():
            for member in members:
                member.close()
        self.jobs.clear()
        del self._producer, self._transactional  # or they would report that the broker is gone


def _run(load: _Load, pid: int, duration_s: float) -> list[tuple[float, Memory]]:
    """Run the load, and return the broker's memory over time. A job that is late does not catch up."""
    samples: list[tuple[float, Memory]] = []
    began_s = time.monotonic()

    def show() -> None:
        now = memory(pid)
        minute = (time.monotonic() - began_s) / 60
        print(f"minute {minute:.0f}: {now.resident_mb:.1f} MB, {now.anonymous_mb:.1f} MB anonymous", flush=True)

    periods = load.jobs | {lambda: samples.append((time.monotonic() - began_s, memory(pid))): 1, show: 60}
    due = dict.fromkeys(periods, began_s)
    while (now_s := time.monotonic()) < began_s + duration_s:
        job = min(due, key=due.__getitem__)
        time.sleep(max(0.0, due[job] - now_s))
        due[job] = max(due[job], now_s) + periods[job]
        job()
    return samples


def _summary(samples: list[tuple[float, Memory]], from_s: float, to_s: float) -> float:
    """Print the memory in a period, and return its mean."""
    sizes = [each.resident_mb for at_s, each in samples if from_s <= at_s <= to_s]
    mean = statistics.fmean(sizes)
    print(f"minutes {from_s / 60:.3g} to {to_s / 60:.3g}: {mean:.1f} MB resident on average, {max(sizes):.1f} at most")
    return mean


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m compat.bench.steady_memory", description=__doc__)
    parser.add_argument("--minutes", type=float, default=60, help="the duration, at least 1 (default: 60)")
    if (duration_s := 60 * parser.parse_args().minutes) < 60:
        parser.error("--minutes must be at least 1")
    with tempfile.TemporaryDirectory() as folder:
        ready_file = Path(folder) / "ready.json"
        command = [sys.executable, "-m", "klamm", "start", f"--data-dir={folder}/data", f"--ready-file={ready_file}"]
        with subprocess.Popen([*command, "--stop-on-stdin-close", *_OPTIONS], stdin=subprocess.PIPE) as broker:
            with closing(_Load(wait_until_ready(broker, ready_file))) as load:
                samples = _run(load, broker.pid, duration_s)
            print(", ".join(f"{number:,} {name}" for name, number in load.done.items()))
            print(f"cores: broker {cpu_s(broker.pid) / duration_s:.2f}, clients {time.process_time() / duration_s:.2f}")
    early = _summary(samples, duration_s / 6, duration_s / 3)
    growth = _summary(samples, duration_s * 5 / 6, duration_s) / early - 1
    print(f"growth: {100 * growth:+.1f} % (limit: {100 * _GROWTH_MAX:.0f} %)")
    return int(growth > _GROWTH_MAX or load.done["records refused"] > 0 or not load.done["records consumed"])


if __name__ == "__main__":
    sys.exit(main())
