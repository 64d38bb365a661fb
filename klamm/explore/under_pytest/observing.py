"""Tells the requests of the application in a test from those of the test's own producers and consumers."""

from __future__ import annotations

import threading
from collections.abc import Collection, Iterable, Sequence
from typing import TYPE_CHECKING

from klamm.explore.behaviour import FETCHES, GROUP_APIS, Behaviour, delivered_topics, internal_topics, observe
from klamm.explore.faults.in_the_log import ODD_KEY
from klamm.explore.history import requests_of
from klamm.explore.observer import Observer

if TYPE_CHECKING:
    from klamm.control.requests.decoding import Request
    from klamm.explore.options import Options
    from klamm.testing import Cluster


class ObserverInTest(Observer):
    def __init__(self, cluster: Cluster, options: Options, behaviour: Behaviour) -> None:
        super().__init__(cluster, options, behaviour)
        self.seen = behaviour
        """What the application is known to do. In a clean run, that is what it has done so far."""
        self.lock = threading.RLock()  # the test and a crashed application call from their own threads

    def _is_output(self, topic: str) -> bool:
        if topic in self.seen.internal or topic in self.options.ignored:
            return False
        naming = self.behaviour.naming
        may_have_dead_letters = self.behaviour.is_known and topic not in (*naming.fixed, *naming.changing)
        return topic in self.seen.written or may_have_dead_letters

    def _reads_input(self, request: Request) -> bool:
        read = (*self.seen.inputs, *self.seen.committed)
        return any(self.names.stable(topic) in read for topic in request.topics)

    def _own_groups(self, request: Request) -> Sequence[str]:
        return request.groups if self._reads_input(request) else ()

    def fetches(self) -> list[Request]:
        """Leave out the fetches of the test's own consumers."""
        fetches = super().fetches()
        connections = {each.connection for each in fetches if not self.seen.is_known or self._reads_input(each)}
        return [each for each in fetches if each.connection in connections]


def observe_test(cluster: Cluster, *, is_batch: bool = False, ignored: Collection[str] = ()) -> Behaviour:
    """Return the behaviour of the application in a test, without that of the test's own producers and consumers.

    A topic is an input if a consumer has got records from it that were written before any consumer got a record. The
    groups that read an input are the application's. The other topics that clients write are its output, unless the test
    arranges them: it has written them before the first delivery, or with the producer that has written an input.
    """
    deliveries = [
        (each.response_time or 0, topic) for each in requests_of(cluster, FETCHES) for topic in delivered_topics(each)
    ]
    writes = requests_of(cluster, "Produce")
    began_ms, _ = min(deliveries, default=(0, ""))
    early = {topic for each in writes if each.time <= began_ms for topic in each.topics}
    late = {topic for each in writes for topic in each.topics} - early
    inputs = {topic for _, topic in deliveries} - late
    topics_by_group: dict[str, set[str]] = {}
    for each in requests_of(cluster, GROUP_APIS):
        for group in each.groups:
            topics_by_group.setdefault(group, set()).update(each.topics)
    groups = sorted(group for group, topics in topics_by_group.items() if topics & inputs)
    read = inputs.union(*(topics_by_group[group] for group in groups))
    arranging = {each.connection for each in writes if not inputs.isdisjoint(each.topics)}
    arranged = {topic for each in writes if each.connection in arranging for topic in each.topics}
    behaviour = observe(cluster, inputs, is_batch=is_batch, ignored=ignored)
    written = late.difference(arranged, ignored)
    return behaviour._replace(
        written=sorted(written),
        internal=internal_topics(written, read),
        empty_inputs=sorted(read.intersection(behaviour.empty_inputs)),
        groups={group: behaviour.groups[group] for group in groups},
        committed=sorted(read.intersection(behaviour.committed)),
        is_member=behaviour.is_member and bool(groups),
        is_classic_member=any({*groups}.intersection(each.groups) for each in requests_of(cluster, "JoinGroup")),
    )


def input_count(cluster: Cluster, inputs: Iterable[str]) -> int:
    """Return the number of records that the test has written to these topics."""
    topics = {*inputs}.intersection(cluster.topics())
    return sum(each.key != ODD_KEY.encode() for topic in topics for each in cluster.records(topic))
