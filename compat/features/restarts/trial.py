"""One trial: all applications exchange records, their server restarts, and they must exchange records again.

A trial has a process of its own, because a client that is stuck cannot be closed.
"""

from __future__ import annotations

import json
import logging
import os
import subprocess
import sys
import tempfile
import time
import traceback
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack
from dataclasses import asdict, dataclass
from functools import partial
from itertools import product
from pathlib import Path

from compat.clients import scenario
from compat.clients.client_libraries import IN_CLIENT_TABLE
from compat.features.restarts.applications import (
    OK,
    STUCK,
    Application,
    Consumer,
    IdempotentProducer,
    TransactionalProducer,
)
from compat.features.restarts.servers import RESTARTS, Kafka, Klamm, new_server
from compat.harness.connection import Connection
from compat.harness.kafka_jars import ROOT
from klamm.kproto.record_encoding import Record
from klamm.kproto.records import build_batch

LIBRARIES = ("librdkafka", "java", "franz-go", "kafkajs", "kafka-python", "aiokafka")
ROLES: Mapping[str, Callable[[scenario.Client, str, str], Application]] = {
    "producer": IdempotentProducer,
    "transactions": TransactionalProducer,
    "group": partial(Consumer, protocol="eager"),
    "kip-848": partial(Consumer, protocol="consumer"),
    "assign": partial(Consumer, protocol=None),
}
_ONLY_IN = {
    "kip-848": {"librdkafka", "java", "franz-go"},
    "assign": set(LIBRARIES) - {"kafkajs"},
}
"""The libraries that support a role, if not all do."""

_BEFORE = [b"before-%d" % index for index in range(scenario.PARTITIONS)]
_AFTER = [b"after-%d" % index for index in range(3 * scenario.PARTITIONS)]
"""The new log gets more records than the old one had. A consumer that keeps its old position then skips some."""
_BATCHES_PER_PARTITION = len(_BEFORE + _AFTER) // scenario.PARTITIONS
_LIBRDKAFKA_LOG = "%"
"""The start of the lines in which librdkafka logs each refused connection."""
_FIRST_EXCHANGE_S = 90.0
_VERDICT_S = 8.0
"""The time that an application gets after its timeout, to read back the stored records."""


@dataclass(frozen=True)
class Trial:
    """`restart` is a key of `RESTARTS`, and `tree` is the source tree from which klamm runs."""

    restart: str
    is_kafka: bool = False
    libraries: Sequence[str] = LIBRARIES
    roles: Sequence[str] = tuple(ROLES)
    timeout_s: float = 30.0
    tree: str = str(ROOT)


@dataclass(frozen=True)
class Outcome:
    library: str
    role: str
    verdict: str
    last_error: str


def run(trial: Trial) -> list[Outcome]:
    """Run a trial in a new process. Raises RuntimeError if the server fails, or a client does before the restart."""
    command = [sys.executable, "-m", "compat.features.restarts.trial", json.dumps(asdict(trial))]
    with tempfile.TemporaryDirectory(prefix="compat-restarts-") as directory:
        environment = {**os.environ, "TMPDIR": directory}  # the process does not remove its temporary files
        process = subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True, check=False)
    if process.returncode:
        lines = [line for line in process.stderr.splitlines() if not line.startswith(_LIBRDKAFKA_LOG)]
        raise RuntimeError("\n".join([f"the trial {trial.restart} could not be completed:", *lines[-40:]]))
    return [Outcome(**fields) for fields in json.loads(process.stdout)]


def _run_here(trial: Trial, stack: ExitStack) -> list[Outcome]:
    restart = RESTARTS[trial.restart]
    cells = {
        f"{library}-{role}": (library, role)
        for library in trial.libraries
        for role in trial.roles
        if library in _ONLY_IN.get(role, LIBRARIES)
    }
    server = new_server(restart, list(cells), None if trial.is_kafka else Path(trial.tree))
    clients = {library: stack.enter_context(IN_CLIENT_TABLE[library].opened()) for library in trial.libraries}
    server.start()
    try:
        if restart.has_raised_epochs:
            assert isinstance(server, Klamm | Kafka)
            server.raise_epochs()

        def open_application(topic: str) -> Application:
            library, role = cells[topic]
            return ROLES[role](clients[library], topic, server.bootstrap)

        with ThreadPoolExecutor(len(cells)) as pool:
            applications = list(pool.map(open_application, cells))
        verdicts = _exchange(applications, _BEFORE, _FIRST_EXCHANGE_S)
        if failed := {each.topic: each.last_error for each in applications if verdicts[each.topic] != OK}:
            raise RuntimeError(f"these applications failed before the restart: {failed}")
        if restart.is_reset:
            assert isinstance(server, Klamm)
            server.reset()
        server.stop_and_start()
        if restart.has_new_producers:
            _use_first_producer_ids(server.bootstrap, applications)
        verdicts = _exchange(applications, _AFTER, trial.timeout_s)
    finally:
        server.remove()
    return [Outcome(*cells[each.topic], verdicts[each.topic], each.last_error) for each in applications]


def _exchange(applications: Sequence[Application], values: Sequence[bytes], timeout_s: float) -> dict[str, str]:
    """Let all applications exchange `values` at the same time, and return the verdicts by topic."""
    pool = ThreadPoolExecutor(len(applications))  # never shut down, which would wait for the stuck applications
    verdicts = {each.topic: pool.submit(each.exchange, values, timeout_s) for each in applications}
    wait(verdicts.values(), timeout_s + _VERDICT_S)
    return {topic: verdict.result() if verdict.done() else STUCK for topic, verdict in verdicts.items()}


def _use_first_producer_ids(bootstrap: str, applications: Sequence[Application]) -> None:
    """Take as many producer ids as the previous cluster has issued, and write with each to every producer's topic.

    The batches have the sequence numbers that the running producers will use next.
    """
    topics = [each.topic for each in applications if isinstance(each, IdempotentProducer)]
    record = Record(0, int(time.time() * 1000), None, b"of a new producer")
    with Connection(bootstrap) as connection:
        producer_ids = [connection.producer_id() for _ in range(2 * len(applications))]  # a library may take two
        for producer_id, topic, sequence in product(producer_ids, topics, range(_BATCHES_PER_PARTITION)):
            batch = build_batch([record], producer_id=producer_id, producer_epoch=0, base_sequence=sequence)
            if (error := connection.produce(topic, batch).error) != "NONE":
                raise RuntimeError(f"a new producer cannot write to {topic}: {error}")


def _main() -> None:
    """Run the trial that the command line has, and exit without closing the clients. Their programs then exit too."""
    logging.disable()  # the Python clients log each refused connection
    clients = ExitStack()
    try:
        outcomes = _run_here(Trial(**json.loads(sys.argv[1])), clients)
        print(json.dumps([asdict(outcome) for outcome in outcomes]), flush=True)
    except Exception:
        traceback.print_exc()
        os._exit(1)
    os._exit(0)


if __name__ == "__main__":
    _main()
