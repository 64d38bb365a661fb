"""Counts the full syncs (F_FULLFSYNC) that klamm makes on macOS, each of which takes milliseconds there.

python -m compat.bench.full_syncs [OTHER_PYTHON ...]

It also runs on Linux: the broker gets an `fcntl` module that has F_FULLFSYNC, and so runs its code for macOS.
"""

from __future__ import annotations

import argparse
import statistics
import sys
import time
from collections.abc import Sequence
from typing import Final, NamedTuple

from compat.bench import first_record
from compat.harness.counts import at_least_one
from compat.harness.targets import KlammTarget
from compat.harness.waiting import wait_until
from klamm.client.wire_client import WireClient
from klamm.kproto.messages.create_topics import CreateTopicsRequest
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.record_encoding import Record
from klamm.kproto.records import build_batch

PARTITIONS: Final = 50
_OFFSETS_PARTITIONS: Final = 50
_TOPIC: Final = "wide"
_PROGRAM: Final = """
import fcntl, os, runpy, sys, threading, time

counter = os.open(sys.argv.pop(1), os.O_WRONLY | os.O_APPEND | os.O_CREAT)
drive, usual = threading.Lock(), fcntl.fcntl
fcntl.F_FULLFSYNC = getattr(fcntl, "F_FULLFSYNC", -1)

def counting(fd, command, *arguments):
    if command != fcntl.F_FULLFSYNC:
        return usual(fd, command, *arguments)
    with drive:
        time.sleep(0.01)
        os.write(counter, b".")

fcntl.fcntl = counting
runpy.run_module("klamm", run_name="__main__")
"""
"""Runs klamm with full syncs that take 10 ms, one at a time. Their duration decides how much work can share one."""


class Counts(NamedTuple):
    first_record: float
    """From a first startup to a record that a group has consumed, including the syncs in the background."""
    stop: float
    """For a clean shutdown after a write to each of 50 partitions."""


class _CountedKlamm(KlammTarget):
    def __init__(self, python: str) -> None:
        super().__init__(python=python)
        self.tree = self.directory  # so that `python` imports the klamm that it has installed
        self._counter = self.directory / "full-syncs"

    def _command(self) -> Sequence[str]:
        python, _, _, *arguments = super()._command()
        return [python, "-c", _PROGRAM, str(self._counter), *arguments]

    def count_after_creating(self, partitions: int) -> int:
        """Wait until that many partitions have their topic id and the syncs pause. Return the count so far."""
        wait_until(lambda: len(list(self.data_dir.glob("*/partition.metadata"))) > partitions, "the topic ids")
        count = -1
        for _ in range(100):
            if count == (count := self.count()):
                break
            time.sleep(0.1)  # shorter than the 0.5 s after which an idle metadata log is synced
        return count

    def count(self) -> int:
        return self._counter.stat().st_size


def _write_to_each_partition(client: WireClient) -> None:
    topic = CreateTopicsRequest.CreatableTopic(
        name=_TOPIC, num_partitions=PARTITIONS, replication_factor=1, assignments=[], configs=[]
    )
    first_record.until_served(client, CreateTopicsRequest(topics=[topic]), 7, lambda response: response.topics[0])
    data = ProduceRequest.TopicProduceData
    batch = build_batch([Record(0, 0, None, b"tea")])
    for index in range(PARTITIONS):
        rows = [data(name=_TOPIC, partition_data=[data.PartitionProduceData(index=index, records=batch)])]
        request = ProduceRequest(acks=-1, timeout_ms=30_000, topic_data=rows)
        first_record.until_served(client, request, 11, lambda response: response.responses[0].partition_responses[0])


def count(python: str = sys.executable) -> Counts:
    """Run the klamm of `python` once, and count its full syncs."""
    target = _CountedKlamm(python)
    try:
        target.start()
        with WireClient(target.bootstrap) as client:
            first_record.produce(client)
            first_record.consume(client)
            first = target.count_after_creating(1 + _OFFSETS_PARTITIONS)
            _write_to_each_partition(client)
        before_stop = target.count_after_creating(1 + _OFFSETS_PARTITIONS + PARTITIONS)
        target.stop()
        if not (target.data_dir / ".kafka_cleanshutdown").exists():
            raise RuntimeError(f"the klamm of {python} did not shut down cleanly")
        return Counts(first, target.count() - before_stop)
    finally:
        target.remove()


def main(arguments: Sequence[str] | None = None) -> None:
    parser = argparse.ArgumentParser(prog="python -m compat.bench.full_syncs", description=__doc__.partition("\n")[0])
    parser.add_argument("others", nargs="*", metavar="OTHER_PYTHON", help="a Python that has another klamm installed")
    parser.add_argument("--rounds", type=at_least_one, default=3, help="the table has their median (default: 3)")
    options = parser.parse_args(arguments)
    print(f"| Full syncs | First startup to a consumed record | Shutdown with {PARTITIONS} written partitions |")
    print("| --- | ---: | ---: |")
    for name, python in [("this klamm", sys.executable), *((other, other) for other in options.others)]:
        first, stop = map(statistics.median, zip(*(count(python) for _ in range(options.rounds)), strict=True))
        print(f"| {name} | {first:g} | {stop:g} |")


if __name__ == "__main__":
    main()
