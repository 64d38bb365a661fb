"""Runs the comparison in rounds: write, compact with both cleaners, compare, and wait for the delete horizons to pass.

Records that get a delete horizon in round 1 are removed in round 2. Markers whose transactions were removed in round 1
get their horizon in round 2, and are removed in round 3.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from compat.harness.connection import create_topic
from compat.storage.compaction import input_topic
from compat.storage.compaction.cleaning import CleaningResult, by_kafka, by_klamm, kafka_time_ms
from compat.storage.compaction.input_topic import TOPIC, CleaningKafka, WritingKlamm, copy_of
from compat.storage.compaction.reading import Survivors, differences, read, survivors
from compat.storage.librdkafka import CODECS
from klamm.log.cleaner.plan import CleanerSettings


class Round(NamedTuple):
    """One cleaning on both sides. `before` and `after` are the totals of the input and of what Kafka left."""

    name: str
    before: Survivors
    after: Survivors
    kafka: CleaningResult
    klamm: CleaningResult
    differences: list[str]

    @property
    def ratio(self) -> float:
        """klamm's time to Kafka's."""
        return self.klamm.seconds / self.kafka.seconds


def run(
    directory: Path,
    *,
    records: int = 100_000,
    keys: int = 1000,
    seed: int = 1,
    rounds: int = 3,
    codecs: Sequence[str] = CODECS,
    jvm_options: Sequence[str] = (),
    say: Callable[[str], None] = lambda _: None,
    is_klamms: bool = False,
) -> list[Round]:
    """All rounds, in `directory`, which is left with the copies in it. `is_klamms`: klamm writes the input."""
    source = CleaningKafka(directory / "source", jvm_options=jvm_options)
    began = time.monotonic()
    with_topic(source, records, keys=keys, seed=seed, codecs=codecs, is_klamms=is_klamms)
    writer = "klamm" if is_klamms else "real Kafka"
    say(f"{writer} has written {records} records of {keys} keys ({time.monotonic() - began:.0f} s)")
    done = []
    for n in range(rounds):
        if n:
            _write_more(source, is_klamms, keys=keys, seed=seed + n, codecs=codecs, leave_open=n == rounds - 1)
        cleaned, source = _round(f"round {n + 1}", directory, source, jvm_options)
        say(f"{cleaned.name}: {len(cleaned.differences)} differences ({time.monotonic() - began:.0f} s)")
        done.append(cleaned)
    return done


def _write_more(
    source: CleaningKafka, is_klamms: bool, *, keys: int, seed: int, codecs: Sequence[str], leave_open: bool
) -> None:
    """Some segments more, and so long that what has a delete horizon may go."""
    ended = time.monotonic() + int(input_topic.TOPIC_CONFIG["delete.retention.ms"]) / 1000
    source.clean_at(input_topic.NEVER_MS)
    writer = WritingKlamm(source) if is_klamms else source
    writer.start()
    try:
        input_topic.write(writer, 15_000, keys=keys, seed=seed, codecs=codecs, leave_open=leave_open)
        writer.stop()
    finally:
        writer.kill()
    time.sleep(max(ended - time.monotonic(), 0))


def run_with_small_map(
    directory: Path,
    *,
    records: int = 60_000,
    keys: int = 1_000_000,
    seed: int = 1,
    jvm_options: Sequence[str] = (),
) -> Round:
    """One cleaning in several passes: the keys do not fit the smallest map that Kafka takes.

    Each pass has its own time, so that delete horizons are not compared, and none passes meanwhile. Nothing is aborted:
    where a pass begins in the middle of a segment, Kafka takes a producer that has aborted earlier in the segment to go
    on aborting, and misses the keys of its next transaction (it keeps older records of them, which klamm removes).
    """
    config = {**input_topic.TOPIC_CONFIG, "delete.retention.ms": "3600000"}
    buffer_bytes = (1 << 20) + 24
    source = CleaningKafka(directory / "source", jvm_options=jvm_options)
    with_topic(source, records, keys=keys, seed=seed, codecs=("none",), config=config, abort_share=0)
    ours = copy_of(source, directory / "klamm") / "data"
    kafka = CleaningKafka(copy_of(source, directory / "kafka"), like=source, jvm_options=jvm_options)
    kafka.properties["log.cleaner.dedupe.buffer.size"] = str(buffer_bytes)
    theirs = kafka.data_dir / f"{TOPIC}-0"
    took_kafka = by_kafka(kafka, to_the_end=True)
    settings = CleanerSettings(dedupe_buffer_bytes=buffer_bytes)
    took_klamm = by_klamm(ours, None, settings, config=config, to_the_end=True)
    found = differences(ours / f"{TOPIC}-0", theirs, with_horizons=False)
    if took_kafka.passes != took_klamm.passes:
        found.append(f"the dirty parts were {took_klamm.passes} and not {took_kafka.passes}")
    before, after = survivors(read(source.data_dir / f"{TOPIC}-0")), survivors(read(theirs))
    return Round("small map", before, after, took_kafka, took_klamm, found)


def with_topic(
    source: CleaningKafka,
    records: int,
    *,
    keys: int,
    seed: int,
    codecs: Sequence[str],
    config: Mapping[str, str] = input_topic.TOPIC_CONFIG,
    abort_share: float = 0.4,
    is_klamms: bool = False,
) -> None:
    """Start the node, or klamm on its directory, have the topic written, stop it."""
    writer = WritingKlamm(source) if is_klamms else source
    writer.start()
    try:
        create_topic(writer.bootstrap, TOPIC, 1, config)
        input_topic.write(writer, records, keys=keys, seed=seed, codecs=codecs, abort_share=abort_share)
        writer.stop()
    finally:
        writer.kill()


def _round(
    name: str, directory: Path, source: CleaningKafka, jvm_options: Sequence[str]
) -> tuple[Round, CleaningKafka]:
    """Clean two copies of a stopped node's data; gives the node on Kafka's copy too."""
    ours = copy_of(source, directory / name / "klamm") / "data"
    kafka = CleaningKafka(copy_of(source, directory / name / "kafka"), like=source, jvm_options=jvm_options)
    theirs, original = kafka.data_dir / f"{TOPIC}-0", source.data_dir / f"{TOPIC}-0"
    took_kafka = by_kafka(kafka)
    took_klamm = by_klamm(ours, kafka_time_ms(theirs, original))
    found = differences(ours / f"{TOPIC}-0", theirs)
    if took_kafka.passes != took_klamm.passes:
        found.append(f"the dirty part was {took_klamm.passes} and not {took_kafka.passes}")
    before, after = survivors(read(original)), survivors(read(theirs))
    return Round(name, before, after, took_kafka, took_klamm, found), kafka
