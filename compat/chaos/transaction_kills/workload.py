"""The workload: programs that read, write and commit their offsets in transactions (src/Transformer.java).

A read_committed consumer follows the outputs. In the end it must have seen each input processed exactly once, and each
transaction whole.
"""

from __future__ import annotations

import subprocess
import threading
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, Producer, TopicPartition

from compat.chaos.loop import Row
from compat.clients.java.jvm import compiled
from compat.harness import kafka_jars
from compat.harness.connection import create_topic
from compat.harness.waiting import wait_until

INPUT, OUTPUT, GROUP = "transaction-kills-in", "transaction-kills-out", "transaction-kills"
PARTITIONS = 4
MEMBERS = 3
INPUTS = 300
"""In each round."""
TRANSACTIONS = 2
"""Committed before the next kill: a client that has just connected has nothing to lose."""
_END_TIMEOUT_S = 120.0
_SOURCES = Path(__file__).resolve().parent / "src"


def settings(bootstrap: str) -> dict[str, Any]:
    # Lost connections are expected.
    return {"bootstrap.servers": bootstrap, "reconnect.backoff.max.ms": 200, "log_level": 0}


class Member:
    """`name` is its transactional id, over all its lives. `log` has what it prints to standard error."""

    def __init__(self, bootstrap: str, name: str, log: Path) -> None:
        jars = kafka_jars.KAFKA
        classpath = kafka_jars.classpath(jars, compiled("Transformer", jars, _SOURCES))
        options = ["-Xmx128m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", classpath]
        self._command = [kafka_jars.program("java"), *options, "Transformer", bootstrap, name, GROUP, INPUT, OUTPUT]
        self.name, self.committed, self._log = name, 0, log
        self._process = self._start()

    def _start(self) -> subprocess.Popen[bytes]:
        with open(self._log, "ab") as log:
            process = subprocess.Popen(self._command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log)
        self._counting = threading.Thread(target=self._count, args=(process,), daemon=True)
        self._counting.start()
        return process

    def _count(self, process: subprocess.Popen[bytes]) -> None:
        """Until the program ends."""
        assert process.stdin is not None
        assert process.stdout is not None
        with process.stdin, process.stdout as lines:
            for _ in lines:
                self.committed += 1

    def restart(self) -> None:
        """SIGKILL, and the next life, which ends the open transaction."""
        self._process.kill()
        self._process.wait()
        self._counting.join()
        self._process = self._start()

    def stop(self) -> None:
        """End the program between two transactions."""
        assert self._process.stdin is not None
        self._process.stdin.write(b"end")
        self._process.stdin.flush()
        self._process.wait(timeout=60)
        self._counting.join()


class Output:
    """What a read_committed consumer sees.

    It is in no group: librdkafka waits for ever if the coordinator is replaced before it has its offsets, on Kafka too.
    """

    def __init__(self, bootstrap: str) -> None:
        self.values: list[str] = []
        self._consumer = Consumer(
            {
                **settings(bootstrap),
                "group.id": "reader",
                "isolation.level": "read_committed",
                "enable.auto.commit": False,
            }
        )
        self._consumer.assign([TopicPartition(OUTPUT, index, 0) for index in range(PARTITIONS)])

    def read(self) -> int:
        """Read on. Returns how many records have arrived."""
        for message in self._consumer.consume(1000, 0.5):
            data = message.value()
            if message.error() is None and data is not None:
                self.values.append(data.decode())
        return len(self.values)

    def close(self) -> None:
        self._consumer.close()


def violations(values: Sequence[str], sent: int) -> list[str]:
    """Inputs that are missing or there twice, and transactions that are there in part.

    Each value has the number of its input, its transaction, and the size of that.
    """
    rows = [value.split("|") for value in values]
    inputs, seen = Counter(int(row[0]) for row in rows), Counter(row[1] for row in rows)
    lost = [f"input {n} is missing" for n in range(sent) if not inputs[n]]
    twice = [f"input {n} is there {count} times" for n, count in inputs.items() if count > 1]
    sizes = {transaction: int(size) for _, transaction, size in rows}
    parts = [f"{seen[t]} of {size} records of transaction {t}" for t, size in sizes.items() if seen[t] != size]
    return lost + twice + parts


class TransactionLoad:
    """`replicas`: of the topics. `folder` gets the logs of the members."""

    def __init__(self, bootstrap: str, replicas: int, folder: Path) -> None:
        self.violations: list[str] = []
        self.members: list[Member] = []
        self._bootstrap, self._folder = bootstrap, folder
        for name in (INPUT, OUTPUT):
            create_topic(bootstrap, name, PARTITIONS, replicas=replicas)
        self._source = Producer({**settings(bootstrap), "enable.idempotence": True})
        self._output = Output(bootstrap)
        self._sent = 0

    def start(self) -> None:
        self.members = [Member(self._bootstrap, f"member-{n}", self._folder / f"member-{n}") for n in range(MEMBERS)]

    def await_load(self) -> None:
        due = self._committed() + TRANSACTIONS
        for _ in range(INPUTS):
            self._source.produce(INPUT, b"%d" % self._sent, partition=self._sent % PARTITIONS)
            self._source.poll(0.001)
            self._sent += 1
        wait_until(
            lambda: self._committed() >= due,
            lambda: f"{self._committed()} of {due} transactions",
            timeout_s=_END_TIMEOUT_S,
        )

    def mark(self) -> None:
        """The inputs are the promise, whenever the fault comes."""

    def check(self) -> Row:
        """Only read on: transactions may still be open."""
        return {"transactions": self._committed(), "outputs": self._output.read()}

    def finish(self) -> Row:
        self.await_load()  # the members must go on after the last fault too
        assert self._source.flush(60) == 0
        output, sent = self._output, self._sent
        wait_until(lambda: output.read() >= sent, lambda: f"{len(output.values)} of {sent}", timeout_s=_END_TIMEOUT_S)
        for member in self.members:
            member.stop()
        output.read()
        output.close()
        self.violations += violations(output.values, sent)
        return {"inputs": sent, "committed": self._committed()}

    def _committed(self) -> int:
        return sum(member.committed for member in self.members)
