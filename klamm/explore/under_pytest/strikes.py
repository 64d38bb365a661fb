"""The faults for a test. They aim only at the application, and never at the records that the test arranges."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

from klamm.explore import faults
from klamm.explore.behaviour import FETCHES, GROUP_APIS, Behaviour, delivered_topics, observe
from klamm.explore.history import requests_of
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.testing import Cluster


class Strike(NamedTuple):
    """A fault in a test, with the action and the keys of its rule.

    With `kills`, the application is killed at the rule's hit. `odd_record` has the arguments of `produce` for a record
    that is to come before the test's own.
    """

    fault: faults.Fault
    action: Any
    keys: dict[str, Any]
    kills: bool = False
    odd_record: Mapping[str, Any] = {}


def observe_test(cluster: Cluster) -> Behaviour:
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
    behaviour = observe(cluster, inputs, is_batch=False)
    return behaviour._replace(
        written=sorted(late - read - arranged),
        internal=[],
        groups=groups,
        committed=sorted(read.intersection(behaviour.committed)),
        is_member=behaviour.is_member and bool(groups),
    )


def plan(behaviour: Behaviour, engine: str, *, can_kill: bool) -> list[Strike]:
    """Return the faults that can apply. Only a command that `Cluster.run` has started can be killed."""
    strikes = (_strike(fault, behaviour) for fault in faults.plan(behaviour, engine, holds_back=False))
    return [strike for strike in strikes if strike is not None and (can_kill or not strike.kills)]


def _strike(fault: faults.Fault, behaviour: Behaviour) -> Strike | None:
    write, group = {"api": "Produce", "topic": fault.topic}, next(iter(behaviour.groups), "")
    commit = {"api": "EndTxn"} if behaviour.commits_in_transaction else {"api": "OffsetCommit", "group": group}
    expel = {"control": {"name": "expel", "group": group}}

    def odd(value: object) -> Strike:
        record = {"topic": fault.topic, "key": faults.ODD_KEY, "value": value}
        keys = {"api": f"Produce|{FETCHES}", "topic": fault.topic, "control": {"name": "produce", **record}}
        return Strike(fault, "run", keys, odd_record=record)

    strikes: dict[str, Callable[[], Strike]] = {
        "lost-response": lambda: Strike(fault, "lose_response", write),
    }
    if behaviour.inputs:  # otherwise the application may rightly pass a refusal on to its caller, which is the test
        strikes |= {
            "refused-write": lambda: Strike(fault, "error", write | {"error": faults.REFUSAL}),
            "kill-before-write": lambda: Strike(fault, "hold", write | {"side": "request"}, kills=True),
            "kill-after-write": lambda: Strike(fault, "hold", write, kills=True),
            "kill-before-commit": lambda: Strike(fault, "hold", commit | {"side": "request"}, kills=True),
            "kill-after-commit": lambda: Strike(fault, "hold", commit, kills=True),
            "rebalance-at-write": lambda: Strike(fault, "run", write | expel),
            "rebalance-at-commit": lambda: Strike(fault, "run", {"api": "*OffsetCommit", "group": group} | expel),
            "tombstone": lambda: odd(None),
            "garbage": lambda: odd(faults.GARBAGE),
        }
    if behaviour.commits_in_transaction:  # any other transaction may be the test's own
        strikes["transaction-timeout"] = lambda: Strike(fault, "run", {"api": "EndTxn", "control": "advance 16m"})
    return strikes[fault.kind]() if fault.kind in strikes else None
