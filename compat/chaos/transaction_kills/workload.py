"""The rounds: transactions under load, SIGKILL, start.

A read_committed consumer follows the outputs. In the end it must have seen each input processed exactly once, and each
transaction whole.
"""

from __future__ import annotations

import random
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from compat.chaos.transaction_kills.member import Member
from compat.chaos.transaction_kills.victims import Victims
from compat.harness.waiting import wait_until

INPUT, OUTPUT, GROUP = "transaction-kills-in", "transaction-kills-out", "transaction-kills"
PARTITIONS = 4
MEMBERS = 3
INPUTS = 300
"""In each round."""
TRANSACTIONS = 2
"""Committed before the next kill: a client that has just connected has nothing to lose."""
_END_TIMEOUT_S = 120.0


def settings(bootstrap: str) -> dict[str, Any]:
    # Lost connections are expected.
    return {"bootstrap.servers": bootstrap, "reconnect.backoff.max.ms": 200, "log_level": 0}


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
    inputs, found = Counter(int(row[0]) for row in rows), Counter(row[1] for row in rows)
    lost = [f"input {n} is missing" for n in range(sent) if not inputs[n]]
    twice = [f"input {n} is there {count} times" for n, count in inputs.items() if count > 1]
    sizes = {transaction: int(size) for _, transaction, size in rows}
    parts = [f"{found[t]} of {size} records of transaction {t}" for t, size in sizes.items() if found[t] != size]
    return lost + twice + parts


def run(victims: Victims, rounds: int, seed: int) -> dict[str, Any]:
    """Totals and `violations`."""
    entropy = random.Random(seed)
    admin = AdminClient(settings(victims.bootstrap))
    for created in admin.create_topics(
        [NewTopic(name, PARTITIONS, victims.replicas) for name in (INPUT, OUTPUT)]
    ).values():
        created.result()
    source = Producer({**settings(victims.bootstrap), "enable.idempotence": True})
    output, sent = Output(victims.bootstrap), 0
    with tempfile.TemporaryDirectory(prefix="compat-transactions-") as folder:
        members = [
            Member(victims.bootstrap, f"member-{n}", Path(folder) / f"member-{n}", GROUP, (INPUT, OUTPUT))
            for n in range(MEMBERS)
        ]
        for number in range(rounds + 1):
            due = _committed(members) + TRANSACTIONS
            for _ in range(INPUTS):
                source.produce(INPUT, b"%d" % sent, partition=sent % PARTITIONS)
                source.poll(0.001)
                sent += 1
            _await_transactions(members, due)
            if number < rounds:
                time.sleep(entropy.random() / 10)
                killed = victims.kill(number, members, OUTPUT)
                print(
                    f"round {number + 1}: {_committed(members)} transactions, {output.read()} outputs; killed {killed}",
                    file=sys.stderr,
                )
        assert source.flush(60) == 0
        wait_until(lambda: output.read() >= sent, lambda: f"{len(output.values)} of {sent}", timeout_s=_END_TIMEOUT_S)
        for member in members:
            member.stop()
    output.read()
    output.close()
    return {
        "rounds": rounds,
        "inputs": sent,
        "committed": _committed(members),
        "violations": violations(output.values, sent),
    }


def _committed(members: Sequence[Member]) -> int:
    return sum(member.committed for member in members)


def _await_transactions(members: Sequence[Member], due: int) -> None:
    wait_until(
        lambda: _committed(members) >= due,
        lambda: f"{_committed(members)} of {due} transactions",
        timeout_s=_END_TIMEOUT_S,
    )
