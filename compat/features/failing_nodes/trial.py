"""One trial: a node fails under the clients of all libraries, is replaced, and comes back.

Each client has its own topic, which that node leads. The node also coordinates the consumers' groups, but is not the
active controller. A producer sends one record before, during and after the failure. A consumer must read one record
from each of these phases, of which the second is written to the new leader. `probes.py` adds single requests.
"""

from __future__ import annotations

import itertools
import threading
import time
from collections.abc import Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import ExitStack, closing

from compat.clients.scenario import POLL_MS, Record, free_name
from compat.features.failing_nodes.clusters import NODES, FailingCluster, Failure
from compat.features.failing_nodes.libraries import Library, Writing, kind_of
from compat.features.failing_nodes.probes import probe
from compat.harness.cluster_view import active_controller, view
from compat.harness.connection import OF_GROUP, Connection, create_topic, run_operation
from compat.harness.waiting import wait_until
from klamm.client.offsets import log_ranges
from klamm.client.operation import Operation
from klamm.client.producing import NewRecord, Producer
from klamm.client.reading import Reader
from klamm.client.routing import partitions_of
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest

BEFORE, DURING, AFTER = PHASES = (b"before", b"during", b"after")
WRITINGS = {
    "acks=1": Writing("1", retries=True),
    "acks=all": Writing("all", retries=True),
    "acks=all without retries": Writing("all", retries=False),  # shows the error that the others retry
}
FAILED_OVER_S = 15.0
"""How long the failure lasts after the failover."""
WENT_ON = "went on before the repair"
"""The key for whether a client has finished with the record `DURING` while the node was still failing."""
_TIMEOUT_S = 120.0

Outcome = dict[str, object]


class _Writer:
    """A producer, with the result of each record that it has sent."""

    def __init__(self, library: Library, role: str, topic: str, bootstrap: str) -> None:
        self.name, self.topic = f"{library.name} {role}", topic
        self._producer = library.producer(bootstrap, WRITINGS[role])
        self.results: dict[bytes, str] = {}

    def send(self, value: bytes) -> None:
        try:
            self._producer.send(self.topic, Record(0, None, value, (), int(time.time() * 1000)))
            self._producer.flush()
            self.results[value] = "acknowledged"
        except Exception as error:
            self.results[value] = kind_of(error)

    def close(self) -> None:
        self._producer.close()


class _Member:
    """The only member of a group. It polls and commits on its own thread, also after errors."""

    def __init__(self, library: Library, group: str, topic: str, bootstrap: str) -> None:
        self.name, self.topic = f"{library.name} consumer", topic
        self.values: list[bytes | None] = []
        self.committed: list[bytes | None] = []
        self.errors: set[str] = set()
        self._consumer = library.client.consumer(bootstrap, group=group)
        self._consumer.subscribe(topic)
        self._is_closing = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def _run(self) -> None:
        while not self._is_closing.is_set():
            try:
                self.values += [each.record.value for each in self._consumer.poll(POLL_MS)]
                if self.committed != self.values and self._consumer.commit():
                    self.committed = list(self.values)
            except Exception as error:
                self.errors.add(kind_of(error))
                self._is_closing.wait(POLL_MS / 1000)

    def await_commit(self, value: bytes) -> None:
        wait_until(
            lambda: value in self.committed,
            lambda: f"{self.name} commits {value!r}; it has read {self.values}, with the errors {self.errors}",
            timeout_s=_TIMEOUT_S,
            pause_s=0.2,
        )

    def close(self) -> None:
        self._is_closing.set()
        self._thread.join()
        self._consumer.close()


def run(cluster: FailingCluster, libraries: Sequence[Library], failure: Failure) -> dict[str, Outcome]:
    """Run a trial, and return what each client has seen, by a name such as "java acks=1"."""
    bootstrap = ",".join(cluster.addresses.values())
    node, (probed_group, *groups) = _choose_node(cluster, len(libraries) + 1)
    others = [each for each in NODES if each != node]
    healthy = [cluster.addresses[each] for each in others]

    def new_topic() -> str:
        topic = free_name(failure)
        create_topic(bootstrap, topic, assignments=[[node, *others]])
        return topic

    with ExitStack() as stack:
        writers = [
            stack.enter_context(closing(_Writer(library, role, new_topic(), bootstrap)))
            for library, role in itertools.product(libraries, WRITINGS)
        ]
        members = [
            stack.enter_context(closing(_Member(library, group, new_topic(), bootstrap)))
            for library, group in zip(libraries, groups, strict=True)
        ]
        pool = stack.enter_context(ThreadPoolExecutor(len(writers) + 1))
        probed_topic = new_topic()

        def send(value: bytes) -> list[Future[None]]:
            return [pool.submit(writer.send, value) for writer in writers]

        def feed(value: bytes) -> None:
            for member in members:
                run_operation(",".join(healthy), _write(member.topic, value))

        def exchange(value: bytes) -> None:
            wait(send(value))
            feed(value)
            for member in members:
                member.await_commit(value)

        exchange(BEFORE)
        for writer in writers:  # with acks=1, the followers may not have the record yet
            _await_stored(healthy, writer.topic, BEFORE)
        cluster.fail(node, failure)
        try:
            sending = send(DURING)
            wait_until(lambda: _has_replaced(healthy, node), "the failover", timeout_s=_TIMEOUT_S, pause_s=0.2)
            feed(DURING)
            probed = pool.submit(probe, cluster.addresses[node], probed_topic, probed_group)
            time.sleep(FAILED_OVER_S)
            went_on = {each.name: DURING in each.results for each in writers}
            went_on |= {each.name: DURING in each.values for each in members}
        finally:
            cluster.repair(node, failure)
        wait(sending)
        wait_until(lambda: _is_whole(cluster), "full ISRs", timeout_s=_TIMEOUT_S, pause_s=0.2)
        exchange(AFTER)
        outcomes = {each.name: _writer_outcome(each, healthy) for each in writers}
        outcomes |= {each.name: {"read": _text(each.values), "errors": sorted(each.errors)} for each in members}
    for name, outcome in outcomes.items():
        outcome[WENT_ON] = went_on[name]
    return outcomes | {"single requests": probed.result()}


def _writer_outcome(writer: _Writer, addresses: Sequence[str]) -> Outcome:
    if writer.results[AFTER] == "acknowledged":
        _await_stored(addresses, writer.topic, AFTER)
    results = {phase.decode(): writer.results[phase] for phase in PHASES}
    return {**results, "stored": _text(_stored(addresses, writer.topic))}


def _choose_node(cluster: FailingCluster, count: int) -> tuple[int, list[str]]:
    """Return a node that is not the active controller, and `count` new groups that it coordinates."""
    addresses = list(cluster.addresses.values())
    controller = wait_until(lambda: active_controller(addresses))
    with Connection(addresses[0]) as connection:

        def coordinators() -> dict[str, int] | None:
            keys = [free_name("group") for _ in range(200)]
            rows = connection.ask(FindCoordinatorRequest, 6, key_type=OF_GROUP, coordinator_keys=keys).coordinators
            return None if any(row.error_code for row in rows) else {row.key: row.node_id for row in rows}

        by_group = wait_until(coordinators, pause_s=0.2)
    node = min(set(by_group.values()) - {controller})
    return node, [group for group, coordinator in by_group.items() if coordinator == node][:count]


def _has_replaced(addresses: Sequence[str], node: int) -> bool:
    views = [view([address]) for address in addresses]
    return all(each is not None and node not in each.addresses for each in views)


def _is_whole(cluster: FailingCluster) -> bool:
    views = [view([address]) for address in cluster.addresses.values()]
    return all(each is not None and each.is_whole(NODES) for each in views)


def _write(topic: str, value: bytes) -> Operation[None]:
    (result,) = yield from Producer(topic, 0).produce([NewRecord(0, None, value)], int(time.time() * 1000))
    if isinstance(result, Exception):
        raise result


def _await_stored(addresses: Sequence[str], topic: str, value: bytes) -> None:
    wait_until(lambda: value in _stored(addresses, topic), f"{value!r} in {topic}", pause_s=0.2)


def _stored(addresses: Sequence[str], topic: str) -> list[bytes | None]:
    def read() -> Operation[list[bytes | None]]:
        ranges = yield from log_ranges((yield from partitions_of([topic])), is_committed=False)
        ends = {partition: end for partition, (_, end) in ranges.items()}
        reader = Reader(dict.fromkeys(ends, 0), ends, is_committed=False)
        values: list[bytes | None] = []
        while not reader.is_done:
            values += [each.record.value for each in (yield from reader.read(POLL_MS))]
        return values

    return run_operation(",".join(addresses), read())


def _text(values: Sequence[bytes | None]) -> str:
    return " ".join((value or b"").decode() for value in values)
