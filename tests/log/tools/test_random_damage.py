"""Judges `klamm log verify` by a real startup, and `klamm log repair` by a consumer before and after.

Each seed damages all partitions of a generated directory independently. A failure lists each fault with its kind.
"""

import contextlib
import io
import json
import random
import re
import shutil
from contextlib import closing

import kafka
import pytest
from confluent_kafka import Consumer, KafkaError, TopicPartition

from klamm.cli.main import main
from klamm.testing import ClusterError
from tests.log.tools.damaged_directories import (
    NEXT,
    Healthy,
    batches_of,
    checkpointed,
    damage_checkpoint,
    damage_partition,
    read_after_next_commit,
    started,
)

_SEEDS_PER_DIRECTORY = 12
_STALL_S = 10
_REMOVAL = re.compile(r"the log is truncated|klamm truncates|is split|^truncated", re.MULTILINE)


@pytest.fixture(scope="module")
def healthy_for(tmp_path_factory):
    made = {}

    def healthy_for(seed):
        number = seed // _SEEDS_PER_DIRECTORY
        if number not in made:
            made[number] = Healthy(tmp_path_factory.mktemp("healthy"), number)
        return made[number]

    return healthy_for


def log_tool(*arguments):
    """Run a log tool, and return its exit status and its findings or steps."""
    with contextlib.redirect_stdout(io.StringIO()) as out:
        status = main(["log", *map(str, arguments), "--json"])
    return status, [json.loads(line) for line in out.getvalue().splitlines()][:-1]


def about(name, rows):
    return [row for row in rows if name in row["file"].split("/") or f"{name} " in row["message"]]


def problems(rows):
    return [row for row in rows if row["severity"] != "info"]


def read_until_error(cluster, names):
    """Read partitions with CRC checks. Return the offsets of each, and how it ended: "end", "error" or "stall"."""
    config = {"group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True, "log_level": 0}
    config |= {"check.crcs": True, "fetch.wait.max.ms": 10, "fetch.error.backoff.ms": 10}
    offsets, endings = {name: [] for name in names}, {}
    with closing(Consumer(cluster.client_config | config)) as consumer:
        consumer.assign([TopicPartition(name.split("-")[0], int(name.split("-")[1]), -2) for name in names])
        while len(endings) < len(names) and (message := consumer.poll(_STALL_S)) is not None:
            name = f"{message.topic()}-{message.partition()}"
            if name in endings:
                continue
            if message.error() is None:
                offsets[name].append(message.offset())
            else:
                endings[name] = "end" if message.error().code() == KafkaError._PARTITION_EOF else "error"
                consumer.pause([TopicPartition(message.topic(), message.partition())])
    return {name: (offsets[name], endings.get(name, "stall")) for name in names}


def without_corrupt_message(cluster, names):
    """Return the partitions that kafka-python reads without that error. Such batches can crash librdkafka."""
    passed = []
    config = {"auto_offset_reset": "earliest", "fetch_max_wait_ms": 10, "consumer_timeout_ms": 1000 * _STALL_S}
    with closing(kafka.KafkaConsumer(**cluster.kafka_python_config, **config)) as consumer:
        for name in names:
            consumer.assign([kafka.TopicPartition(name.split("-")[0], int(name.split("-")[1]))])
            with contextlib.suppress(kafka.errors.CorruptRecordError):
                list(consumer)
                passed.append(name)
    return passed


class Trial:
    """A damaged copy of a healthy directory. The `judge_` methods add to `faults`."""

    def __init__(self, healthy, place, seed):
        self.healthy, self.place, self.faults = healthy, place, []
        chance = random.Random(seed)
        self.source = healthy.killed if seed % 2 else healthy.stopped
        self.is_drop = seed // 2 % 2 == 1
        self.is_by_partition = seed % 3 == 2
        self.depth = chance.choice([[], ["--deep"]])
        self.data = shutil.copytree(self.source, place / "damaged")
        self.starts = checkpointed(self.source, "log-start")
        self.batches = {name: batches_of(self.source / name) for name in healthy.committed}
        self.done = {}
        # A lost checkpoint together with a lost end of a log can leave no trace.
        of_all = [damage_checkpoint(self.data, chance)] if seed % 5 == 4 else []
        for name, batches in self.batches.items():
            count = 0 if of_all and chance.random() < 0.5 else chance.choice([1, 1, 2])
            self.done[name] = of_all + [damage_partition(self.data / name, batches, chance) for _ in range(count)]
        self.forgotten = {name for name in self.starts if self._is_start_forgotten(name)}
        self.touched = {name: self._touched(name) for name in self.batches}

    def _is_start_forgotten(self, name):
        """Return whether no file shows the log start offset any more. A killed broker has not updated the epochs."""
        path = self.data / "log-start-offset-checkpoint"
        line = f"\n{name.replace('-', ' ')} {self.starts[name]}\n".encode()
        is_checkpointed = path.exists() and line in path.read_bytes()
        epochs = self.data / name / "leader-epoch-checkpoint"
        is_in_epochs = epochs.exists() and f" {self.starts[name]}\n" in epochs.read_text()
        return not is_checkpointed and not is_in_epochs

    def _touched(self, name):
        """Return the batches that the damage has changed, except those whose records were deleted."""
        files = {path.name: path.read_bytes() for path in (self.data / name).glob("*.log")}
        return [
            batch
            for batch in self.batches[name]
            if not files.get(batch.file, b"").startswith(batch.data, batch.position)
            and (batch.offsets.stop > self.starts.get(name, 0) or name in self.forgotten)
        ]

    def _fault(self, kind, name, detail):
        self.faults.append(f"{kind}: {name} after {self.done.get(name)}: {detail}")

    def _run(self, *arguments):
        """Run a tool on the whole directory, or on each partition."""
        paths = [self.data / name for name in self.batches] if self.is_by_partition else [self.data]
        results = [log_tool(*arguments, *self.depth, path) for path in paths]
        return max(status for status, _ in results), [row for _, rows in results for row in rows]

    def _untraceable(self, name):
        """Return the offsets of segments that have vanished or shrunk where compaction could have done the same."""
        if not name.startswith("compacted"):
            return set()
        paths = [(self.source / name / batch.file, batch) for batch in self.touched[name]]
        sizes = {path.name: path.stat().st_size for path in (self.place / "damaged" / name).glob("*.log")}
        return {
            offset for path, batch in paths if sizes.get(path.name, 0) <= batch.position for offset in batch.offsets
        }

    def judge_verify(self):
        self.untraceable = {name: self._untraceable(name) for name in self.batches}
        _, findings = self._run("verify")
        copy = shutil.copytree(self.data, self.place / "started")
        is_refusal_predicted = any(
            row["recovery"].startswith("klamm takes the log directory offline") for row in findings
        )
        try:
            with started(copy) as cluster:
                self._judge_truncations(copy, findings)
                self._judge_reads(cluster, findings)
        except ClusterError as error:
            if not is_refusal_predicted:
                self._fault("startup fails unpredicted", "", error)
        else:
            if is_refusal_predicted:
                self._fault("a predicted failure of startup does not happen", "", findings)

    def _judge_truncations(self, copy, findings):
        for name in self.batches:
            sizes = {path.name: path.stat().st_size for path in (copy / name).glob("*.log")}
            placed = [row for row in about(name, findings) if "position" in row and row["code"] != "wrong_epoch"]
            for row in problems(placed):
                is_removed = sizes.get(row["file"].rpartition("/")[2], 0) <= row["position"]
                if is_removed != bool(_REMOVAL.search(row["recovery"])):
                    self._fault("unpredicted truncation" if is_removed else "predicted truncation is none", name, row)
            predictions = "\n".join(row["recovery"] for row in about(name, findings))
            if _REMOVAL.search(predictions) or "the log restarts" in predictions:
                continue
            for path in (self.data / name).glob("*.log"):
                size = sizes.get(path.name, 0)
                is_predicted = f"cuts the segment to {size or ''}" in predictions  # later segments go with it
                if size < path.stat().st_size and not is_predicted:
                    self._fault("unpredicted truncation", name, about(name, findings))

    def _judge_reads(self, cluster, findings):
        """Check that a partition without findings reads as before, and that a predicted error happens."""
        first = {name: next(iter(problems(about(name, findings))), None) for name in self.batches}
        passed = [name for name in first if first[name] is None and name not in self.forgotten]
        failing = [name for name in first if first[name] and "get CORRUPT_MESSAGE" in first[name]["recovery"]]
        for name in without_corrupt_message(cluster, failing):
            self._fault("a predicted error does not happen", name, first[name])
        for name, (offsets, ending) in read_until_error(cluster, passed).items():
            committed = [row.offset for row in self.healthy.committed[name]]
            expected = [offset for offset in committed if offset not in self.untraceable[name]]
            if name.split("-")[0] in self.healthy.with_open_transaction:
                expected = [offset for offset in expected if offset <= max(offsets, default=-1)]
            if ending != "end" or not set(expected) <= set(offsets) <= set(committed):
                self._fault("verify passes a partition that reads differently", name, (ending, committed, offsets))

    def judge_repair(self):
        _, steps = self._run("repair", *(["--drop-damaged-batches"] if self.is_drop else []))
        for row in problems(log_tool("verify", *self.depth, self.data)[1]):
            self._fault("a finding is left", "", row)
        with started(self.data) as cluster:
            read = read_after_next_commit(cluster)
        for name, rows in read.items():
            committed = self.healthy.committed[name]
            if not rows or rows[-1].value != NEXT:
                self._fault("a transaction hangs", name, about(name, steps))
                continue
            for row in set(rows[:-1]) - set(committed):
                kind = "deleted" if row.offset < self.starts.get(name, 0) else "aborted or changed"
                if kind != "deleted" or name not in self.forgotten:
                    self._fault(f"a record is readable that was {kind}", name, (row.offset, about(name, steps)))
                    break
            gone = {row.offset for row in set(committed) - set(rows)}
            self._judge_losses(name, gone - self.untraceable[name], about(name, steps))

    def _judge_losses(self, name, gone, steps):
        named, undecided = set(), set()
        for step in steps:
            if step["action"] == "lost":
                offsets = {each for each in gone if step["first_offset"] <= each <= step.get("last_offset", each)}
                named |= offsets
                if "outcome" in step["message"]:
                    undecided |= offsets
            if step["action"] == "cut":
                named.update(offset for offset in gone if offset >= int(re.search(r"offset (\d+)", step["message"])[1]))
        if gone - named:
            self._fault("records are gone unnamed", name, (sorted(gone - named), steps))
        touched = {offset for batch in self.touched[name] for offset in batch.offsets}
        needless = gone - touched
        if touched:
            needless -= undecided
        if touched and not self.is_drop:
            needless = {offset for offset in needless if offset < min(touched)}
        # Bytes after a compacted segment's last batch may have been records of the offsets up to the next segment.
        is_ambiguous = name.startswith("compacted") and any(each.startswith("append") for each in self.done[name])
        if needless and not is_ambiguous:
            self._fault("records are removed needlessly", name, (sorted(needless), steps))


def test_healthy_directories_have_no_findings_and_need_no_repair(healthy_for):
    healthy = healthy_for(0)
    for data in (healthy.killed, healthy.stopped):
        for path in (data, *(data / name for name in healthy.committed)):
            assert problems(log_tool("verify", "--deep", path)[1]) == []
            assert log_tool("repair", "--dry-run", path) == (0, [])


_MORE_SEEDS = [pytest.param(seed, marks=pytest.mark.soak("more seeds")) for seed in range(2, 97)]


@pytest.mark.parametrize("seed", [1, *_MORE_SEEDS])
def test_verify_predicts_and_repair_does_no_harm(healthy_for, tmp_path, seed):
    trial = Trial(healthy_for(seed), tmp_path, seed)
    trial.judge_verify()
    trial.judge_repair()
    assert not trial.faults, "\n".join(f"FAULT {fault}" for fault in trial.faults)
