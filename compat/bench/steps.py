"""Measures the steps of a typical test on klamm and on Kafka, with the default timing settings of seven clients.

python -m compat.bench.steps    # ten minutes
"""

from __future__ import annotations

import argparse
import json
import logging
import os
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any, Final

from compat.bench import step_members
from compat.bench.step_members import Join
from compat.bench.steps_page import LIMITED, lines
from compat.clients import scenario
from compat.clients.client_libraries import LIBRARIES
from compat.clients.scenario import Client, Record, free_name
from compat.harness.targets import KafkaTarget, KlammTarget, Target
from compat.harness.waiting import wait_until
from klamm.client import topics
from klamm.client.blocking import Client as Admin
from klamm.kproto.release import KAFKA_VERSION

Times = dict[str, float]
SETTINGS: Final = {"num.partitions": "2", "group.streams.initial.rebalance.delay.ms": "0"}
_ROUNDS, _SHORT_S = 3, 2.0


def _seconds(action: Callable[[], object]) -> float:
    began = time.monotonic()
    action()
    return time.monotonic() - began


def _until(condition: Callable[[], object]) -> None:
    wait_until(condition, "a member has read its records", timeout_s=60, pause_s=0.002)


def _create(bootstrap: str, topic: str) -> None:
    with Admin([bootstrap], time) as admin:
        admin.run(topics.create_topic(topic, partitions=2))


@contextmanager
def _fed(bootstrap: str, topic: str) -> Iterator[None]:
    """Every 20 ms each partition gets a record, with the time and the partition."""
    from confluent_kafka import Producer

    producer, done = Producer({"bootstrap.servers": bootstrap, "linger.ms": 0, "log_level": 3}), threading.Event()

    def feed() -> None:
        while not done.wait(0.02):
            for partition in range(2):
                producer.produce(topic, f"{time.monotonic()} {partition}", partition=partition)
            producer.poll(0)

    feeder = threading.Thread(target=feed, daemon=True)
    feeder.start()
    try:
        yield
    finally:
        done.set()
        feeder.join()
        producer.flush(10)


def produce(bootstrap: str, client: Client) -> Times:
    topic, producer = free_name("t"), client.producer(bootstrap, compression="none", idempotent=False)

    def send() -> None:
        producer.send(topic, Record(0, None, b"x", (), int(time.time() * 1000)))
        producer.flush()

    _create(bootstrap, topic)
    times = {"first produce": _seconds(send)}
    with Admin([bootstrap], time) as admin:
        admin.run(topics.delete_topics([topic]))
    _create(bootstrap, topic)
    with suppress(RuntimeError):  # franz-go keeps the id of the old topic
        times["produce to a topic created again"] = _seconds(send)
    producer.close()
    return times


def alone(bootstrap: str, join: Join) -> Times:
    topic = free_name("t")
    _create(bootstrap, topic)
    with _fed(bootstrap, topic):
        began, member = time.monotonic(), join(bootstrap, free_name("g"), topic)
        _until(lambda: member.values)
        times = {"first record": time.monotonic() - began}
        time.sleep(0.2)
    time.sleep(0.2)
    return times | {"close": _seconds(member.close)}


def two(bootstrap: str, join: Join) -> Times:
    topic, group = free_name("t"), free_name("g")
    _create(bootstrap, topic)
    with _fed(bootstrap, topic):
        first = join(bootstrap, group, topic)
        _until(lambda: first.values)
        time.sleep(1)
        began, second = time.monotonic(), join(bootstrap, group, topic)
        _until(lambda: second.values)
        times = {"second member reads": time.monotonic() - began}
        time.sleep(1)
        second.close()
        began = time.monotonic()
        _until(lambda: len({value[-1] for value in first.values[-200:] if float(value[:-2]) > began}) == 2)
        times["member leaves"] = time.monotonic() - began
        first.close()
    return times


def early(bootstrap: str, join: Join) -> Times:
    """The first record creates the topic, unless the member has."""
    topic = free_name("t")
    member = join(bootstrap, free_name("g"), topic)
    time.sleep(2)
    with _fed(bootstrap, topic):
        times = {"subscribed before the topic": _seconds(lambda: _until(lambda: member.values))}
        member.close()
    return times


def _subjects(stack: ExitStack, name: str) -> Iterator[tuple[str, Callable[[str, Any], Times], Any]]:
    """The kinds of group of a client, each with a scenario and its argument."""
    client = stack.enter_context(next(each for each in LIBRARIES if each.folder == name).opened())
    yield "", produce, client
    kinds = {"classic": step_members.consumers(client, "eager")}
    if name == "kafka_python":  # it can lose its assignment if a poll ends during the join: see its README.md
        kinds["classic"] = step_members.consumers(client, "eager", poll_ms=200)
    if name in ("java", "confluent_kafka"):
        kinds["consumer"] = step_members.consumers(client, "consumer")
        kinds["share"] = step_members.librdkafka_share
    if name == "java":
        for kind in ("share", "streams"):
            kinds[kind] = stack.enter_context(step_members.java_members(kind, f"kafka-streams-{KAFKA_VERSION}"))
    for kind, join in kinds.items():
        for play in (alone, two, early) if kind in ("consumer", "share") else (alone, two):
            yield kind, play, join


def measure(servers: dict[str, Target], names: list[str]) -> Iterator[dict[str, Any]]:
    """Scenarios whose steps are all short run three times, and the best time counts."""
    for name in names:
        with ExitStack() as stack:
            for kind, play, argument in _subjects(stack, name):
                rows: dict[str, dict[str, Any]] = {}
                if name == "java" and play in (produce, alone):
                    play(servers["klamm"].bootstrap, argument)  # the JVM loads its classes
                for server, target in servers.items():
                    for _ in range(_ROUNDS if server != LIMITED or play is alone else 0):
                        times = play(target.bootstrap, argument)
                        for step, seconds in times.items():
                            row = rows.setdefault(step, {"step": step, "client": name, "group": kind})
                            row[server] = round(min(row.get(server, seconds), seconds), 3)
                        if max(times.values()) > _SHORT_S:
                            break
                yield from rows.values()


def main() -> None:
    names = sorted({library.folder for library in LIBRARIES})
    parser = argparse.ArgumentParser(prog="python -m compat.bench.steps", description=__doc__.partition("\n")[0])
    parser.add_argument("--client", action="append", choices=names, help="only this client; can be repeated")
    parser.add_argument("--other", metavar="PYTHON", help="also measure the klamm of another Python")
    parser.add_argument("--json", type=Path, metavar="FILE", help="write the results to a file")
    options = parser.parse_args()
    logging.disable(logging.ERROR)  # clients report each retry
    os.environ[scenario.DEFAULTS_VARIABLE] = "1"
    servers: dict[str, Target] = {"klamm": KlammTarget(SETTINGS), "kafka": KafkaTarget(SETTINGS)}
    servers[LIMITED] = KlammTarget(SETTINGS | {"klamm.fetch.max.wait.ms": "100"})
    if options.other:
        servers["other"] = KlammTarget(SETTINGS, options.other)
    rows, loads = [], []
    with ExitStack() as stack:
        for target in servers.values():
            stack.enter_context(target)
            alone(target.bootstrap, step_members.librdkafka_share)  # creates the internal topics
        for row in measure(servers, options.client or names):
            print(json.dumps(row), flush=True)
            rows.append(json.dumps(row))
            loads.append(os.getloadavg()[0])
    head = {"date": time.strftime("%Y-%m-%d"), "cores": os.cpu_count(), "load": round(sum(loads) / len(loads), 1)}
    print(*lines({**head, "rows": [json.loads(row) for row in rows]}), sep="\n", file=sys.stderr)
    if options.json:
        options.json.write_text(json.dumps(head)[:-1] + ', "rows": [\n' + ",\n".join(rows) + "\n]}\n")


if __name__ == "__main__":
    main()
