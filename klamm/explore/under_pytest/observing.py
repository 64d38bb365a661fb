"""Tells the requests of the application in a test from those of the test's own producers and consumers."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import TYPE_CHECKING

from klamm.explore.behaviour import FETCHES, GROUP_APIS, Behaviour, delivered_topics, internal_topics, observe
from klamm.explore.faults.in_the_log import ODD_KEY
from klamm.explore.history import requests_of

if TYPE_CHECKING:
    from klamm.testing import Cluster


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
    began_ms = min(deliveries, default=(0, ""))[0]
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
    behaviour, written = (
        observe(cluster, inputs, is_batch=is_batch, ignored=ignored),
        late.difference(arranged, ignored),
    )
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
