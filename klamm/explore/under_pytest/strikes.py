"""The faults for a test. They aim only at the application, and never at the records that the test arranges."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any

from klamm.explore import faults
from klamm.explore.behaviour import FETCHES, GROUP_APIS, Behaviour, observe
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.control.results import LoggedRequest
    from klamm.testing import Cluster


class Strike(NamedTuple):
    """How a fault strikes in a test: the action and keys of a rule, and whether the application is killed at its hit."""

    fault: faults.Fault
    action: Any
    keys: dict[str, Any]
    kills: bool = False


def observe_test(cluster: Cluster) -> Behaviour:
    """Return the behaviour of the application in a test, without that of the test's own producers and consumers.

    A topic is an input if a consumer has got records from it that no earlier delivery can have caused. The groups that
    read an input are the application's. All topics that these groups read are the test's to arrange, and all others
    that clients write are the application's output.
    """
    deliveries = [
        (each["response_time"] or 0, topic) for each in cluster.requests(FETCHES) for topic in _delivered(each)
    ]
    first_write: dict[str, float] = {}
    for each in cluster.requests("Produce"):
        for topic in each["topics"]:
            first_write.setdefault(topic, each["time"])
    began_ms = min(deliveries, default=(0, ""))[0]
    inputs = {topic for _, topic in deliveries if first_write.get(topic, 0) < began_ms}
    topics_by_group: dict[str, set[str]] = {}
    for each in cluster.requests(GROUP_APIS):
        for group in each["groups"]:
            topics_by_group.setdefault(group, set()).update(each["topics"])
    groups = sorted(group for group, topics in topics_by_group.items() if topics & inputs)
    read = inputs.union(*(topics_by_group[group] for group in groups))
    behaviour = observe(cluster, inputs, is_batch=False)
    return behaviour._replace(
        written=sorted(first_write.keys() - read),
        internal=[],
        groups=groups,
        committed=sorted(read.intersection(behaviour.committed)),
        is_member=behaviour.is_member and bool(groups),
    )


def _delivered(fetch: LoggedRequest) -> Iterator[str]:
    for topic in (fetch["response"] or {}).get("responses", ()):
        if any(row["records"] for row in topic["partitions"]):
            yield from [topic["topic"]] if "topic" in topic else fetch["topics"]


def plan(behaviour: Behaviour, engine: str, *, can_kill: bool) -> list[Strike]:
    """Return the faults that can apply. Only a command that `Cluster.run` has started can be killed."""
    planned = []
    for fault in faults.plan(behaviour, engine, holds_back=False):
        if (strike := _strike(fault, behaviour)) is not None and (can_kill or not strike.kills):
            planned.append(strike)
    return planned


def _strike(fault: faults.Fault, behaviour: Behaviour) -> Strike | None:
    write, group = {"api": "Produce", "topic": fault.topic}, next(iter(behaviour.groups), "")
    commit = {"api": "EndTxn"} if behaviour.commits_in_transaction else {"api": "OffsetCommit", "group": group}
    expel = {"control": {"name": "expel", "group": group}}

    def odd(value: object) -> Strike:
        control = {"name": "produce", "topic": fault.topic, "key": faults.ODD_KEY, "value": value}
        return Strike(fault, "run", {"api": FETCHES, "topic": fault.topic, "control": control})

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
