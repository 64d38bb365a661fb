"""Runs src/Clients.java, and compares what its clients report with each other and with the topics."""

from __future__ import annotations

import subprocess
import threading
from collections import Counter
from contextlib import suppress
from pathlib import Path

from compat.apps.streams.suite import JARS
from compat.chaos.loop import Row
from compat.clients.java.jvm import compiled
from compat.clusters.hand_over.client_impact import ClientImpact
from compat.clusters.hand_over.nodes import PATIENCE_S
from compat.clusters.hand_over.reading import read_texts
from compat.harness import kafka_jars
from compat.harness.connection import create_topic
from compat.harness.waiting import wait_until

GROUPS = ("classic", "consumer", "share", "streams")
CLIENTS = {f"java {name}" for name in ("transactions", *GROUPS)}
_PARTITIONS = 4
_OPTIONS = (
    "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
    "-Dorg.slf4j.simpleLogger.showDateTime=true", "-Dorg.slf4j.simpleLogger.dateTimeFormat=HH:mm:ss.SSS",
)  # fmt: skip

Order = tuple[int, int]
"""A partition, and the number of a transaction."""


class JavaLoad:
    def __init__(self, bootstrap: str, folder: Path, experience: ClientImpact, violations: list[str]) -> None:
        self._bootstrap, self._experience, self._violations = bootstrap, experience, violations
        self._outcomes: dict[int, str] = {}
        self._read: dict[str, Counter[Order]] = {group: Counter() for group in GROUPS}
        self._done: set[str] = set()
        self._expected_open: list[str] = []
        for topic, count in (("orders", _PARTITIONS), ("counts", _PARTITIONS), ("open", 2)):
            create_topic(bootstrap, topic, count)
        classpath = kafka_jars.classpath(JARS, compiled("Clients", JARS, Path(__file__).resolve().parent / "src"))
        command = [kafka_jars.program("java"), *_OPTIONS, "-cp", classpath, "Clients", bootstrap, str(folder / "state")]
        with open(folder / "java.log", "ab") as log:
            self._process = subprocess.Popen(
                command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True
            )
        self._listening = threading.Thread(target=self._listen, daemon=True)
        self._listening.start()

    def _listen(self) -> None:
        assert self._process.stdout is not None
        for line in self._process.stdout:
            client, event, values = line.rstrip("\n").split(" ", 2)
            if event == "read":
                partition, number = map(int, values.split())
                self._read[client][partition, number] += 1
                self._experience.succeeded(f"java {client}", partition)
            elif event == "error":
                self._experience.failed(f"java {client}", values)
            elif event == "violation":
                self._violations.append(f"java {client}: {values}")
            elif event == "done":
                self._done.add(values)
            else:
                self._outcomes[int(values)] = event
                if event == "committed":
                    self._experience.succeeded(f"java {client}")

    def _order(self, command: str) -> None:
        assert self._process.stdin is not None
        print(command, file=self._process.stdin, flush=True)
        wait_until(lambda: command in self._done, command, timeout_s=PATIENCE_S)

    def open_transactions(self, name: str) -> None:
        self._order(f"open {name}-kept")
        self._order(f"open {name}-dropped")

    def end_transactions(self, name: str) -> None:
        """Commit one and abort the other. Until then, readers must see nothing of them."""
        self._check_open()
        self._order(f"commit {name}-kept")
        self._order(f"abort {name}-dropped")
        self._expected_open += [f"{name}-kept before", f"{name}-kept after"]

    def _check_open(self) -> None:
        values = sorted(value or "" for _, value in read_texts(self._bootstrap, "open", 2))
        if values != sorted(self._expected_open):
            self._violations.append(f"the open transactions have left {values}, not {self._expected_open}")

    def finish(self) -> Row:
        """Stop the producer, let the groups read to the end, and compare."""
        self._order("stop")
        wait_until(lambda: "producing" in self._done, "the end of the producer", timeout_s=PATIENCE_S)
        committed = {number for number, outcome in self._outcomes.items() if outcome == "committed"}
        due = {(partition, number) for number in committed for partition in range(_PARTITIONS)}
        with suppress(TimeoutError):  # what is missing is reported below
            wait_until(lambda: all(due <= set(read) for read in self._read.values()), timeout_s=PATIENCE_S, pause_s=1)
        rows = read_texts(self._bootstrap, "orders", _PARTITIONS)
        stored = Counter((int(key), int(value or "")) for key, value in rows)
        # A commit without a response counts wholly or not at all.
        unknown = {number for _, number in stored if self._outcomes.get(number) == "unknown"}
        due |= {(partition, number) for number in unknown for partition in range(_PARTITIONS)}
        self._compare("the topic orders", stored, Counter(due))
        for group, read in self._read.items():
            self._compare(f"the group {group}", Counter(set(read)), Counter(due))
        self._check_counts(len(due) // _PARTITIONS)
        self._check_open()
        again = {group: read.total() - len(read) for group, read in self._read.items()}
        return {"transactions": dict(Counter(self._outcomes.values())), "read_again_before_a_commit": again}

    def _check_counts(self, count: int) -> None:
        def counted() -> Counter[Order]:
            rows = read_texts(self._bootstrap, "counts", _PARTITIONS)
            return Counter((int(key), int(value or "")) for key, value in rows)

        due = Counter((partition, number + 1) for partition in range(_PARTITIONS) for number in range(count))
        with suppress(TimeoutError):
            wait_until(lambda: counted().total() >= due.total(), timeout_s=PATIENCE_S, pause_s=1)
        self._compare("the output of Streams", counted(), due)

    def _compare(self, what: str, actual: Counter[Order], due: Counter[Order]) -> None:
        for verb, rows in (("lacks", due - actual), ("has too many:", actual - due)):
            if rows:
                self._violations.append(f"{what} {verb} {rows.total()} records, such as {sorted(rows)[:5]}")

    def close(self) -> None:
        with self._process:
            self._process.kill()
            self._listening.join()
