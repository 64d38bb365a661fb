"""The faults that `klamm explore` tries, and the choice of those that can apply to an application.

A fault is a function that gets a `Run` whose application has not started. It begins the run and strikes once. It
returns False if the application has never reached the point at which the fault strikes.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from klamm.control.tracking.timeline import Event
from klamm.explore import instances
from klamm.explore.history import add_event
from klamm.explore.run import abort_transactions, transactional_ids, transactional_inits
from klamm.system import real_time
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.explore.behaviour import Behaviour
    from klamm.explore.run import Run
    from klamm.testing import Fault as Rule

_TOPICS_MAX: Final = 3
REFUSAL: Final = "INVALID_RECORD"
"""An error that no client retries by itself."""
_STALL_S, _STALL_MAX_S = 1.5, 10.0
"""How much longer than in the clean run a held write gives the application time to commit, and the longest wait."""
_STOPPING_S: Final = 1.0
_HEARTBEAT_S: Final = 4.0
"""A little more than the interval at which common clients send heartbeats."""
_HAND_OVER_S: Final = 0.2
"""How long a client library gets to pass fetched records on to the application."""
GARBAGE: Final = b"\xff\xfe{not what the application expects"
ODD_KEY: Final = "klamm-explore"
_GAP: Final = 10
_ABORT_S: Final = 11.0
"""A little more than the interval at which Kafka looks for transactions that have timed out."""


class Fault(NamedTuple):
    """A fault with the sentence that describes it. `kind` selects the advice, and `name` is the argument of `--replay`.

    `odd_records` is the number of input records that the fault adds. The application may write output for them.
    """

    kind: str
    topic: str
    description: str
    strike: Callable[[Run], bool]
    odd_records: int = 0

    @property
    def name(self) -> str:
        return f"{self.kind}:{self.topic}" if self.topic else self.kind


def plan(behaviour: Behaviour, engine: str, *, holds_back: bool) -> list[Fault]:
    """Return the faults that can apply to an application with this behaviour."""
    outputs = [topic for topic in behaviour.written if topic not in behaviour.internal]
    faults = [fault for topic in outputs[:_TOPICS_MAX] for fault in _at_a_write(behaviour, topic)]
    if not behaviour.is_share_member:  # a share group has no committed offsets
        faults += _at_a_commit(behaviour, engine)
    if behaviour.is_member and holds_back:
        description = "let a second instance join the group while records arrived, and then stopped that instance"
        faults.append(Fault("second-member", "", description, _second_member))
    return faults + [
        fault for topic in behaviour.inputs[:_TOPICS_MAX] for fault in _in_the_input(behaviour, engine, topic)
    ]


def _stall_s(behaviour: Behaviour) -> float:
    """Return how long a held write waits for the application to commit its input too early."""
    return min(behaviour.commit_delay_s + _STALL_S, _STALL_MAX_S) if behaviour.committed else 0


def _at_a_write(behaviour: Behaviour, topic: str) -> Iterator[Fault]:
    write, first = {"api": "Produce", "topic": topic}, f"the first write to {topic}"
    yield Fault(
        "refused-write",
        topic,
        f"refused {first} with {REFUSAL}",
        partial(_inject, "error", write | {"error": REFUSAL}),
    )
    yield Fault(
        "lost-response",
        topic,
        f"stored {first}, but closed the connection before the response",
        partial(_inject, "lose_response", write),
    )
    if behaviour.inputs:  # without an input, a restarted application has nothing from which to repeat its work
        description = f"held back {first}, and killed the application before that write was stored"
        yield Fault("kill-before-write", topic, description, partial(_kill, write, "request", _stall_s(behaviour)))
        description = f"stored {first}, and killed the application before the response"
        yield Fault("kill-after-write", topic, description, partial(_kill, write, "response", 0))
        yield Fault("graceful-stop", topic, f"sent SIGTERM to the application during {first}", partial(_stop, write))
    if behaviour.is_member:
        description = f"removed the application from its group during {first}, as after a long pause"
        yield Fault("rebalance-at-write", topic, description, partial(_expel, write))


def _at_a_commit(behaviour: Behaviour, engine: str) -> Iterator[Fault]:
    if behaviour.committed or behaviour.is_transactional:
        commit = {"api": "EndTxn" if behaviour.commits_in_transaction or not behaviour.committed else "OffsetCommit"}
        if behaviour.inputs:
            description = "killed the application at its first commit, before the commit was stored"
            yield Fault("kill-before-commit", "", description, partial(_kill, commit, "request", 0))
            description = "stored the first commit, and killed the application before the response"
            yield Fault("kill-after-commit", "", description, partial(_kill, commit, "response", 0))
        if behaviour.inputs and not behaviour.written:
            yield Fault(
                "graceful-stop", "", "sent SIGTERM to the application during its first commit", partial(_stop, commit)
            )
    if behaviour.is_member and behaviour.committed:
        description = "removed the application from its group just before its first commit, so that the commit failed"
        yield Fault("rebalance-at-commit", "", description, partial(_expel, {"api": "*OffsetCommit"}))
    if behaviour.is_transactional:
        description = "made the first transaction time out just before its commit"
        advance = partial(_inject, "run", {"api": "EndTxn", "control": "advance 16m"})
        yield Fault("transaction-timeout", "", description, advance if engine == "klamm" else _await_timeout)


def _in_the_input(behaviour: Behaviour, engine: str, topic: str) -> Iterator[Fault]:
    if topic in behaviour.committed and len(behaviour.groups) == 1 and not behaviour.is_share_member:
        description = (
            f"deleted the record at the group's committed offset in {topic}, as retention does during a long outage"
        )
        yield Fault("offset-out-of-range", topic, description, partial(_out_of_range, behaviour.groups[0], topic))
    odd = partial(_odd_record, topic)
    yield Fault("tombstone", topic, f"wrote a record without a value to {topic}", partial(odd, {"value": None}), 1)
    yield Fault(
        "garbage",
        topic,
        f"wrote a record to {topic} whose value cannot be parsed",
        partial(odd, {"value": GARBAGE}),
        1,
    )
    description = f"wrote a copy of the first record to {topic}, in a transaction that it aborted"
    yield Fault("aborted-record", topic, description, partial(odd, {"transaction": "aborted"}), 1)
    has_gaps = engine == "klamm"
    description = f"wrote {topic} in transactions{' and with gaps' * has_gaps}, so that some offsets have no record"
    yield Fault("markers-and-gaps", topic, description, partial(_markers_and_gaps, topic, _GAP * has_gaps))


# -- faults at a request --


def _begin_with(run: Run, action: Any, keys: dict[str, Any]) -> Rule | None:
    """Begin the run with a fault rule, and wait until the rule has been applied. Returns None if it never is."""
    rule = run.cluster.fault(action, optional=True, **keys)
    run.begin()
    if not run.until(lambda: rule.hits):
        return None
    run.cluster.wait(fault=rule)  # the fault has taken effect only now
    return rule


def _inject(action: str, keys: dict[str, Any], run: Run) -> bool:
    return _begin_with(run, action, keys) is not None


def _kill(request: dict[str, Any], side: str, commit_s: float, run: Run) -> bool:
    """Kill the application at a request. The rule stays, because clearing it would apply a held request."""
    if _begin_with(run, "hold", request | {"side": side}) is None:
        return False
    if commit_s:
        run.until(lambda: any(row["offset"] for row in run.positions), commit_s)
    run.kill()
    run.start()
    return True


def _stop(request: dict[str, Any], run: Run) -> bool:
    if (rule := _begin_with(run, "hold", request | {"side": "request"})) is None or run.application is None:
        return False
    run.terminate()
    run.write_later(share=0.5)  # input does not pause for a shutdown, and the last poll may return it
    run.application.ended.wait(_STOPPING_S)
    rule.clear()
    run.stop()
    run.start()
    return True


def _expel(request: dict[str, Any], run: Run) -> bool:
    if (rule := _begin_with(run, "hold", request | {"side": "request"})) is None:
        return False
    run.expel()
    rule.clear()
    run.until(lambda: _member_count(run))  # records that come before it has noticed would not show whether it recovers
    return True


def _await_timeout(run: Run) -> bool:
    """Hold the first commit and its retries until the transaction has timed out, for a broker with the real clock."""
    if (rule := _begin_with(run, "hold", {"api": "EndTxn", "side": "request", "times": 0})) is None:
        return False
    timeout_ms = max(each.content.transaction_timeout_ms for each in transactional_inits(run.cluster))
    deadline_s = real_time.monotonic() + timeout_ms / 1000 + _ABORT_S
    while not run.crashes and not run.has_finished and real_time.monotonic() < deadline_s:
        run.until(lambda: run.crashes, _STOPPING_S)
    rule.clear()
    return True


def _second_member(run: Run) -> bool:
    """Let a second instance take partitions while records arrive, and return them."""
    run.begin()
    if not run.until(lambda: run.has_fetched and _member_count(run)):
        return False
    count = _member_count(run)
    run.cluster.note("klamm starts a second instance")
    joining = run.cluster.fault("hold", api="JoinGroup", side="request", optional=True)
    first_ids = transactional_ids(run.cluster)
    second = run.launcher.start(run.options.command, instance=2)
    run.until(lambda: second.ended.is_set() or joining.hits or _member_count(run) > count, run.options.start_timeout_s)
    if joining.hits:
        _rebalance_after_a_fetch(run, joining)
    else:  # the group does not use the classic protocol
        joining.clear()
        run.write_later(share=0.5)
    has_joined = run.until(lambda: second.ended.is_set() or _member_count(run) > count) and not second.ended.is_set()
    if has_joined:
        run.until(lambda: run.quiet_s > _STOPPING_S)
        add_event(run.cluster, Event.SIGNALLED, "klamm sends SIGTERM to the second instance")
    instances.terminate(second)
    run.await_end(second)
    abort_transactions(
        run.cluster, transactional_ids(run.cluster) - first_ids
    )  # an open one would hide all later output
    if _member_count(run) > count:  # it has not left its group
        run.expel()
    run.until(lambda: _member_count(run))
    return has_joined


def _rebalance_after_a_fetch(run: Run, joining: Rule) -> None:
    """Release the held JoinGroup, so that the first instance hears of the rebalance just after it has got records.

    A member hears of a rebalance in the response to a heartbeat, so that heartbeat is held too.
    """
    heartbeat = run.cluster.fault("hold", api="Heartbeat", side="request", optional=True)
    run.until(lambda: heartbeat.hits, _HEARTBEAT_S)
    joining.clear()
    written_ms = real_time.time_ns() // 1_000_000
    run.write_later(share=0.5)
    run.until(lambda: run.has_received(written_ms), _STOPPING_S)
    real_time.sleep(_HAND_OVER_S)
    heartbeat.clear()


def _member_count(run: Run) -> int:
    """Return the number of members in the application's stable groups."""
    groups = run.cluster.report(since=real_time.time_ns() // 1_000_000)["groups"]  # without analyzing past requests
    return sum(group["members"] for group in groups if group["state"] == "Stable")


# -- faults in the input --


def _out_of_range(group: str, topic: str, run: Run) -> bool:
    """Commit the offsets of records that are then deleted. All of the seed's records follow them."""
    cluster = run.cluster
    indexes = {row["partition"] for row in cluster.seek(group, topic, to=0)["partitions"]}
    cluster.produce(topic, records=[{"key": "deleted", "value": "deleted", "partition": index} for index in indexes])
    cluster.delete_records(topic)
    run.write_first()
    run.start()
    return run.until(lambda: run.has_fetched) and (group in run.groups or not run.groups)


def _odd_record(topic: str, arguments: dict[str, Any], run: Run) -> bool:
    """Write an odd record just before the topic's last record, which so shows whether the application gets past it.

    The odd record has the key of a real record only if it is a copy of one.
    """
    assert run.behaviour is not None
    records = [*run.first[topic], *run.later[topic]]
    run.first[topic], run.later[topic] = records[:-1], records[-1:]
    if run.behaviour.starts_at_latest:
        run.begin()
    run.write_first()
    if "value" in arguments:
        run.cluster.produce(topic, key=ODD_KEY, partition=run.behaviour.last_partitions[topic], **arguments)
    else:
        run.cluster.produce(topic, records=records[:1], **arguments)
    run.write_later()
    if run.application is None:
        run.start()
    return True


def _markers_and_gaps(topic: str, gap: int, run: Run) -> bool:
    run.produce_arguments[topic] = {"transaction": "committed", "gap": gap}
    run.begin()
    return True
