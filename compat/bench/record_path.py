"""Measures the work in which klamm handles each record or partition, as CPU time relative to a peer.

    python -m compat.bench.record_path [NAME...] [--scale 0.1] [--rounds 3]

The peers are Kafka, confluent-kafka, and kcat with jq. klamm and the peer take turns, after one round that warms both.
Kafka gets two more such rounds, and its JIT compiler is not counted. A figure is the median of the rounds.
"""

from __future__ import annotations

import argparse
import itertools
import json
import random
import resource
import shlex
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from typing import Any, Final, NamedTuple

from confluent_kafka import Consumer, Producer, TopicPartition

from compat.bench import brokers, measure
from compat.harness.targets import ProcessTarget
from compat.harness.waiting import wait_until
from klamm.client import configs, topics
from klamm.client.blocking import Client
from klamm.client.reading import fetch_marked
from klamm.testing import Cluster

_TIMEOUT_S: Final = 240
_KAFKA_WARM_UPS: Final = 2
_TAILED_RECORDS: Final = 300
_READ: Final = "{kcat} -C -t {source} -e -X fetch.wait.max.ms=10"
_topic_numbers: Final = itertools.count()

Measure = Callable[[ProcessTarget, int], float]
"""Does some work of the given size with a running broker, and returns its CPU time in seconds."""


class Workload(NamedTuple):
    """`own` runs with klamm. `of_peer` runs with Kafka if that is the `peer`, and otherwise with klamm too."""

    title: str
    size: int
    peer: str
    own: Measure
    of_peer: Measure


@contextmanager
def _topic(target: ProcessTarget, partitions: int, config: dict[str, str] | None = None) -> Iterator[str]:
    name = f"records-{next(_topic_numbers)}"
    with Client([target.bootstrap], time, timeout_s=_TIMEOUT_S) as client:
        client.run(topics.create_topic(name, partitions=partitions, config=(config or {}).items()))
        yield name
        client.run(topics.delete_topics([name]))


def _order(number: int) -> dict[str, Any]:
    """Return a value of about 100 bytes of JSON. Only the order with the number 7 has the word `needle`."""
    return {"id": number, "item": "needle" if number == 7 else "hay", "note": f"{number * 2654435761:x}".ljust(60, "x")}


def _fill(target: ProcessTarget, topic: str, keys: Sequence[int], codec: str = "none") -> Producer:
    settings = {"compression.type": codec, "batch.num.messages": 2000, "queue.buffering.max.messages": 0}
    producer = Producer({"bootstrap.servers": target.bootstrap, **settings})
    for number, key in enumerate(keys):
        producer.produce(topic, json.dumps(_order(number)), f"customer-{key}")
    assert producer.flush(_TIMEOUT_S) == 0
    return producer


def _consumer(target: ProcessTarget, topic: str, partitions: int) -> closing[Consumer]:
    consumer = Consumer({"bootstrap.servers": target.bootstrap, "group.id": "unused", "enable.auto.commit": False})
    consumer.assign([TopicPartition(topic, index, 0) for index in range(partitions)])
    return closing(consumer)


def _broker_cpu_s(target: ProcessTarget) -> float:
    return measure.cpu_with_children_s(target.pid) - measure.compiler_cpu_s(target.pid)


def _cpu_when_idle_s(target: ProcessTarget) -> float:
    """Wait up to three seconds for the end of background work, such as creating files. Return the broker's CPU time."""
    now_s = _broker_cpu_s(target)
    for _ in range(15):
        time.sleep(0.2)
        before_s, now_s = now_s, _broker_cpu_s(target)
        if now_s - before_s < 0.01:
            break
    return now_s


# -- in the broker


def _compact(codec: str, target: ProcessTarget, count: int) -> float:
    """Compact `count` records whose keys are drawn from half as many."""
    config = {"segment.ms": "600000", "min.cleanable.dirty.ratio": "0.01"}
    with _topic(target, 1, config) as topic, Client([target.bootstrap], time) as client:

        def first_batch_crc() -> int:
            batch, _ = next(client.run(fetch_marked((topic, 0), 0, 1)).batches())
            return batch.crc

        producer = _fill(target, topic, random.Random(1).choices(range(count // 2), k=count), codec)
        producer.produce(topic, "rolls the segment", "last", timestamp=int(time.time() * 1000) + 1_200_000)
        assert producer.flush(_TIMEOUT_S) == 0
        original_crc, began_s = first_batch_crc(), _cpu_when_idle_s(target)
        client.run(configs.alter_configs(configs.TOPIC, topic, [("cleanup.policy", "compact")]))
        while first_batch_crc() == original_crc:
            time.sleep(0.25)  # more frequent fetches would add to the broker's time
        return _broker_cpu_s(target) - began_s


def _tail(target: ProcessTarget, partitions: int) -> float:
    """Pass records, one at a time, to a librdkafka consumer of all partitions."""
    producer = Producer({"bootstrap.servers": target.bootstrap, "linger.ms": 0})
    with _topic(target, partitions) as topic, _consumer(target, topic, partitions) as consumer:

        def pass_one(index: int) -> None:
            producer.produce(topic, "x", partition=index)
            producer.flush(_TIMEOUT_S)
            message = consumer.poll(_TIMEOUT_S)
            assert message is not None and not message.error()

        pass_one(partitions - 1)
        began_s = _cpu_when_idle_s(target)
        for number in range(_TAILED_RECORDS):
            pass_one(number * 7 % partitions)
        return _broker_cpu_s(target) - began_s


# -- in a test


def _with_controls(step: str, _target: ProcessTarget, count: int) -> float:
    """Run a step with the controls of a `Cluster` in this process."""
    with Cluster(topics=["t:3"], process=False) as cluster:
        began_s = time.process_time()
        cluster.produce(
            "t", records=[{"key": f"customer-{number}", "value": _order(number)} for number in range(count)]
        )
        if step == "records":
            began_s = time.process_time()
            assert len(cluster.records("t")) == count
        elif step == "where":
            began_s = time.process_time()
            assert len(cluster.records("t", where={"value": {"id": 7}})) == 1
        return time.process_time() - began_s


def _with_confluent(step: str, target: ProcessTarget, count: int) -> float:
    """Run a step with confluent-kafka. As with a `Cluster`, the broker's time counts too."""

    def cpu_s() -> float:
        return time.process_time() + _broker_cpu_s(target)

    with _topic(target, 3) as topic:
        began_s = cpu_s()
        _fill(target, topic, range(count))
        if step == "produce":
            return cpu_s() - began_s
        began_s = cpu_s()
        messages: list[Any] = []
        with _consumer(target, topic, 3) as consumer:
            wait_until(lambda: _read_more(consumer, messages) == count, "all records", timeout_s=_TIMEOUT_S)
        if step == "where":
            assert sum(json.loads(message.value())["id"] == 7 for message in messages) == 1
        return cpu_s() - began_s


def _read_more(consumer: Consumer, messages: list[Any]) -> int:
    while more := consumer.consume(1000, 0.2):
        messages += more
    return len(messages)


# -- commands


def _command(template: str, target: ProcessTarget, count: int) -> float:
    """Run a shell command on a filled topic. It must print the record with `needle`, or copy all records."""
    with _topic(target, 3) as source, _topic(target, 3) as copy:
        _fill(target, source, range(count))
        klamm = shlex.join([sys.executable, "-m", "klamm", "-b", target.bootstrap])
        command = template.format(klamm=klamm, kcat=f"kcat -q -b {target.bootstrap}", source=source, target=copy)
        began_s = _ended_children_cpu_s()
        output = subprocess.run(["bash", "-o", "pipefail", "-c", command], check=True, stdout=subprocess.PIPE).stdout
        took_s = _ended_children_cpu_s() - began_s
        if "{target}" in template:
            with _consumer(target, copy, 3) as consumer:
                ends = [consumer.get_watermark_offsets(TopicPartition(copy, index), _TIMEOUT_S) for index in range(3)]
            assert sum(end for _, end in ends) == count
        else:
            assert output.count(b"needle") == 1
        return took_s


def _ended_children_cpu_s() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def _beside_kafka(title: str, size: int, work: Measure) -> Workload:
    return Workload(title, size, "Kafka", work, work)


def _beside_confluent(title: str, step: str) -> Workload:
    return Workload(title, 100_000, "confluent-kafka", partial(_with_controls, step), partial(_with_confluent, step))


def _beside_kcat(title: str, own: str, of_kcat: str) -> Workload:
    return Workload(title, 200_000, "kcat", partial(_command, own), partial(_command, of_kcat))


WORKLOADS: Final = {
    "compact": _beside_kafka("compaction of {:,} records", 1_000_000, partial(_compact, "none")),
    "compact-zstd": _beside_kafka("compaction of {:,} records with zstd", 400_000, partial(_compact, "zstd")),
    "tail": _beside_kafka("librdkafka follows {:,} mostly idle partitions", 1000, _tail),
    "cluster-produce": _beside_confluent("`cluster.produce`, {:,} records", "produce"),
    "cluster-records": _beside_confluent("`cluster.records`, {:,} records", "records"),
    "cluster-where": _beside_confluent("`cluster.records(where=...)`, {:,} records", "where"),
    "consume": _beside_kcat(
        "`consume`, {:,} records", "{klamm} consume {source} -e | grep needle", f"{_READ} | grep needle"
    ),
    "filter-word": _beside_kcat(
        "filter by a word, {:,} records", "{klamm} consume {source} -e --filter needle", f"{_READ} | grep -i needle"
    ),
    "filter-field": _beside_kcat(
        "filter by a field, {:,} records",
        "{klamm} consume {source} -e --filter value.id=7",
        f"{_READ} | jq -c 'select(.id == 7)'",
    ),
    "copy": _beside_kcat(
        "`copy`, {:,} records",
        "{klamm} copy {source} {target} --partitioner librdkafka",
        f"{_READ} -K '|' | {{kcat}} -P -t {{target}} -K '|'",
    ),
}


def _row(workload: Workload, klamm: ProcessTarget, peers_broker: ProcessTarget, scale: float, rounds: int) -> str:
    size = max(round(workload.size * scale), 10)
    if workload.peer == "Kafka":
        for _ in range(_KAFKA_WARM_UPS):
            workload.of_peer(peers_broker, size)
    pairs = [(workload.own(klamm, size), workload.of_peer(peers_broker, size)) for _ in range(1 + rounds)]
    warm_pairs = pairs[1:]
    own_s = statistics.median(own for own, _ in warm_pairs)
    peer_s = statistics.median(peer for _, peer in warm_pairs)
    return (
        f"| {workload.title.format(size)} | {workload.peer} | {own_s:.2f} s | {peer_s:.2f} s | {own_s / peer_s:.2f} |"
    )


@contextmanager
def _started(target: ProcessTarget) -> Iterator[ProcessTarget]:
    with target, Client([target.bootstrap], time) as client:
        client.run(configs.alter_configs(configs.BROKER, "", [("log.cleaner.backoff.ms", "500")]))
        yield target


def main(arguments: Sequence[str] | None = None) -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("names", nargs="*", metavar="NAME", help=f"{', '.join(WORKLOADS)} (default: all)")
    parser.add_argument("--scale", type=float, default=1, help="a factor for the sizes")
    parser.add_argument("--rounds", type=int, default=3, help="the counted rounds (default: 3)")
    options = parser.parse_args(arguments)
    if unknown := [name for name in options.names if name not in WORKLOADS]:
        parser.error(f"no workload is named {unknown[0]}")
    chosen = [WORKLOADS[name] for name in options.names or WORKLOADS]
    print(f"Other processes use {measure.busy_cores():.2f} cores.\n")
    print("| Work | Peer | klamm | The peer | Ratio |\n| --- | --- | ---: | ---: | ---: |")
    with ExitStack() as stack:
        klamm = stack.enter_context(_started(brokers.Klamm()))
        kafka = None
        if any(workload.peer == "Kafka" for workload in chosen):
            kafka = stack.enter_context(_started(brokers.kafka()))
        for workload in chosen:
            peers_broker = kafka if kafka is not None and workload.peer == "Kafka" else klamm
            print(_row(workload, klamm, peers_broker, options.scale, options.rounds), flush=True)


if __name__ == "__main__":
    main()
