"""Makes data directories with untidy topics, and damages them as disks and people do.

Batches are parsed here, so that what counts as damaged does not depend on the log tools.
"""

import random
import shutil
import struct
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

from confluent_kafka import Producer

from compat.harness.waiting import wait_until
from klamm.testing import Cluster
from tests.untidy_topics import FEATURES, UntidyTopic, read_topic

TIMEOUT_S = 60
NEXT = b"the next commit"
_SMALL = {"internal.segment.bytes": 1200, "index.interval.bytes": 200}
_TOPICS = {"small": _SMALL, "other": _SMALL, "compacted": _SMALL | {"cleanup.policy": "compact"}, "resumed": {}}
_FEATURES = [each for each in FEATURES if each != "empty partitions"]
_CONFIG = {"transaction.state.log.num.partitions": 1, "replica.high.watermark.checkpoint.interval.ms": 50}
_CHECKPOINTS = ["recovery-point", "replication", "log-start", "cleaner"]


class Stored(NamedTuple):
    """A batch in a segment file."""

    file: str
    position: int
    data: bytes
    offsets: range
    is_marker: bool


def batches_of(partition: Path) -> list[Stored]:
    found = []
    for path in sorted(partition.glob("*.log")):
        data, position = path.read_bytes(), 0
        while position < len(data):
            base, length, attributes, delta = struct.unpack_from(">qi9xhi", data, position)
            whole = data[position : position + 12 + length]
            found.append(Stored(path.name, position, whole, range(base, base + delta + 1), bool(attributes & 0x20)))
            position += len(whole)
    return found


def checkpointed(data: Path, kind: str) -> dict[str, int]:
    path = data / f"{kind}-offset-checkpoint"
    rows = [line.split() for line in path.read_text().splitlines()[2:]] if path.exists() else []
    return {f"{topic}-{index}": int(offset) for topic, index, offset in rows}


def started(data: Path) -> Cluster:
    """Return a cluster on the directory. It does not compact, so that only startup changes the segments."""
    return Cluster(data_dir=data, config=_CONFIG | {"log.cleaner.enable": False})


def _transactional(cluster, name):
    config = {"transactional.id": name, "log_level": 0, "linger.ms": 1, "retry.backoff.ms": 5}
    producer = Producer(cluster.client_config | config)
    partitions = producer.list_topics(timeout=TIMEOUT_S).topics[name.rpartition("-")[0]].partitions
    producer.init_transactions(TIMEOUT_S)
    return producer, partitions


def _transact(producer, topic, partitions, value, *, is_committed):
    producer.begin_transaction()
    for index in partitions:
        producer.produce(topic, value, value, partition=index)
    assert producer.flush(TIMEOUT_S) == 0
    (producer.commit_transaction if is_committed else producer.abort_transaction)(TIMEOUT_S)


def read_after_next_commit(cluster) -> dict[str, list]:
    """Abort the open transactions, let the other transactional producers commit once more, and read each partition."""

    def read(topic):
        _transactional(cluster, f"{topic}-open")
        producer, partitions = _transactional(cluster, f"{topic}-ended")
        _transact(producer, topic, partitions, NEXT, is_committed=True)
        cluster.records(topic)  # this waits for the markers
        return {f"{topic}-{index}": rows for index, rows in read_topic(cluster.client_config, topic).items()}

    with ThreadPoolExecutor(len(_TOPICS)) as pool:  # the clients mostly wait
        return {name: rows for partitions in pool.map(read, _TOPICS) for name, rows in partitions.items()}


class _WithTopicSettings:
    """A cluster that creates topics with the settings in `_TOPICS`."""

    def __init__(self, cluster):
        self._cluster = cluster

    def __getattr__(self, name):
        return getattr(self._cluster, name)

    def create_topic(self, name, partitions):
        self._cluster.create_topic(name, partitions, config=_TOPICS[name])


class Healthy:
    """Two healthy directories with the same records: `killed` and `stopped`.

    `committed` has the records that a read_committed consumer reads once all transactions have ended, by partition.
    """

    def __init__(self, place: Path, seed: int):
        self.killed, self.stopped = place / "killed", place / "stopped"
        with Cluster(data_dir=self.killed, config=_CONFIG) as cluster:
            self._fill(cluster, seed)
            cluster.nodes[min(cluster.nodes)].kill()
        shutil.copytree(self.killed, self.stopped)
        with started(self.stopped):
            pass
        with started(shutil.copytree(self.stopped, place / "read")) as cluster:
            read = read_after_next_commit(cluster)
        self.committed = {name: [row for row in rows if row.value != NEXT] for name, rows in read.items()}

    def _fill(self, cluster, seed):
        topics = {}
        for number, name in enumerate(reversed(_TOPICS)):
            features = [each for each in _FEATURES if each != "open" or name in ("small", "other")]
            topics[name] = UntidyTopic(
                _WithTopicSettings(cluster), name, 10 * seed + number, features=features, batches=24
            )
            if name == "resumed":  # enough small batches for a resume point
                producer = Producer(cluster.client_config | {"batch.num.messages": 1, "linger.ms": 0, "log_level": 0})
                for _ in range(300):
                    producer.produce(name, bytes(range(250)) * 4, partition=0)
                assert producer.flush(TIMEOUT_S) == 0
        self.with_open_transaction = {name for name, topic in topics.items() if topic.open_producer is not None}
        cluster.compact("compacted")
        wait_until(lambda: checkpointed(self.killed, "recovery-point").get("resumed-0", 0) >= 300)
        for name in _TOPICS:
            producer, partitions = _transactional(cluster, f"{name}-ended")
            for number in range(4):
                _transact(producer, name, partitions, b"late %d" % number, is_committed=number % 2 == 1)
            cluster.records(name)

        def are_ends_checkpointed():
            ends = checkpointed(self.killed, "replication")
            partitions = [path for name in _TOPICS for path in self.killed.glob(f"{name}-*")]
            return all(ends.get(path.name) == batches_of(path)[-1].offsets.stop for path in partitions)

        # Without that, a lost end of a log would leave no trace.
        wait_until(are_ends_checkpointed)


def _overwrite(path: Path, position: int, new: bytes) -> None:
    old = path.read_bytes()
    path.write_bytes((old[:position] + new + old[position + len(new) :])[: len(old)])


def _flip(path: Path, position: int, chance: random.Random) -> None:
    _overwrite(path, position, bytes([path.read_bytes()[position] ^ (1 << chance.randrange(8))]))


def _damage_bytes(path: Path, kind: str, chance: random.Random) -> str:
    position = chance.randrange(path.stat().st_size)
    if kind == "flip":
        _flip(path, position, chance)
    elif kind == "tear":
        path.write_bytes(path.read_bytes()[:position])
    elif kind == "zero":
        _overwrite(path, position, bytes(chance.choice([16, 128, 512])))
    elif kind == "append":
        path.write_bytes(path.read_bytes() + chance.choice([bytes(100), chance.randbytes(40)]))
    else:
        path.unlink()
    return f"{kind} {path.name} at {position}"


def damage_partition(partition: Path, batches: list[Stored], chance: random.Random) -> str:
    """Damage one file or segment, and describe it. `batches` are those of the healthy partition."""
    segments = [path for path in sorted(partition.glob("*.log")) if path.stat().st_size]
    target = chance.choice(["data", "marker", "header", "segment", "segment", "lost segment", "derived file"])
    if target in ("data", "marker", "header") and segments:
        batch = chance.choice([each for each in batches if each.is_marker == (target == "marker")] or batches)
        path = partition / batch.file
        position = batch.position + chance.randrange(61 if target == "header" else len(batch.data))
        if path in segments and position < path.stat().st_size:
            _flip(path, position, chance)
            return f"flip byte {position - batch.position} of {batch.offsets}, marker: {batch.is_marker}"
    if target == "segment" and segments:
        path = chance.choice([*segments, segments[-1]])
        return _damage_bytes(path, chance.choice(["tear", "zero", "append"]), chance)
    if target == "lost segment" and len(segments) > 1:
        path = chance.choice(segments[1:])  # a lost first segment looks like retention
        pattern = chance.choice([path.name, f"{path.stem}.*"])
        for each in partition.glob(pattern):
            each.unlink()
        return f"lose {pattern}"
    suffix = chance.choice(["index", "timeindex", "txnindex", "snapshot"])
    files = [path for path in sorted(partition.glob(f"*.{suffix}")) if path.stat().st_size]
    if not files:
        return "nothing"
    return _damage_bytes(chance.choice(files), chance.choice(["flip", "tear", "zero", "lose"]), chance)


def damage_checkpoint(data: Path, chance: random.Random) -> str:
    path = data / f"{chance.choice(_CHECKPOINTS)}-offset-checkpoint"
    if not path.exists() or not path.stat().st_size:
        return "nothing"
    return _damage_bytes(path, chance.choice(["zero", "lose"]), chance)
