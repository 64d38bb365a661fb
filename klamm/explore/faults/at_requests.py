"""Injects the faults that strike at one of the application's requests, such as a kill at a commit."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, Final

from klamm.control.tracking.timeline import Event
from klamm.explore import instances
from klamm.explore.behaviour import JOINS
from klamm.explore.command_run import CommandRun
from klamm.explore.history import add_event, requests_of
from klamm.explore.run import abort_transactions, transactional_ids, transactional_inits
from klamm.system import real_time
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.explore.rules import Rule
    from klamm.explore.run import Run

REFUSAL: Final = "INVALID_RECORD"
"""An error that no client retries by itself."""
REBALANCING: Final = "REBALANCE_IN_PROGRESS"
_CLASSIC_FENCING: Final = "Heartbeat", "ILLEGAL_GENERATION"
LATER: Final = 0
"""Stands for the number of a request that comes after the application has finished a first part of its work."""
_STALL_S, _STALL_MAX_S = 1.5, 10.0
"""How much longer than in the clean run a held write gives the application time to commit, and the longest wait."""
_STOPPING_S: Final = 1.0
"""How long an application gets to react to a signal, a rebalance or items before klamm lets its held request pass."""
HEARTBEAT_S: Final = 4.0
"""A little more than the interval at which common clients send heartbeats."""
_HAND_OVER_S: Final = 0.2
"""How long a client library gets to pass fetched records on to the application."""
_ABORT_S: Final = 11.0
"""A little more than the interval at which Kafka looks for transactions that have timed out."""


class Aim(NamedTuple):
    """The request at which a fault strikes: the `nth` of those that a rule with these `keys` matches."""

    keys: Mapping[str, Any]
    nth: int = 1


def begin_with(run: Run, aim: Aim, action: str, name: str, **keys: Any) -> Rule | None:
    """Begin the run with a fault rule, and wait until the rule has been applied. Returns None if it never is."""
    waits = aim.nth == LATER and run.holds_back
    if waits:
        run.begin()
        run.settle()
    keys = {"name": name, "nth": aim.nth or (1 if waits else 2), **aim.keys, **keys}
    rule = run.rules.add(action, **{key: value for key, value in keys.items() if value is not None})
    if not waits:
        run.begin()
    if not await_hit(run, lambda: rule.is_hit, is_settled=waits):
        rule.clear()
        return None
    assert rule.added is not None
    run.cluster.wait(fault=rule.added, timeout=run.options.start_timeout_s)  # the fault has taken effect only now
    return rule


def await_hit(run: Run, is_hit: Callable[[], bool], *, is_settled: bool) -> bool:
    """Wait until a fault has struck. Only the input that is held back may lead to it, as a dead letter can."""
    if not is_settled:
        run.settle(or_until=is_hit)
    if not is_hit() and not run.is_crash_looping:
        run.write_later()
    return run.until(is_hit)


def refuse(aim: Aim, run: Run) -> bool:
    return begin_with(run, aim, "error", f"refuse with {REFUSAL}", error=REFUSAL) is not None


def refuse_with_commit(write: Aim, commit: Aim, run: Run) -> bool:
    """Refuse a write and fail a commit. In an application that commits batches, it is its error handler's commit."""
    rule = run.rules.add("error", name=f"refuse with {REBALANCING}", error=REBALANCING, **commit.keys)
    # If no commit comes, the refusal alone has stopped the application.
    return refuse(write, run) and (await_hit(run, lambda: rule.is_hit, is_settled=False) or run.is_behind)


def lose_response(aim: Aim, run: Run) -> bool:
    return begin_with(run, aim, "lose_response", "lose the response") is not None


def hold(run: Run, aim: Aim, side: str = "request") -> Rule | None:
    return begin_with(run, aim, "hold", f"hold the {side}", side=side)


def kill(side: str, aim: Aim, run: Run) -> bool:
    """Kill the application at a request. The rule stays, because clearing it would apply a held request."""
    if hold(run, aim, side) is None:
        return False
    if side == "request" and aim.keys["api"] == "Produce":
        await_early_commit(run)
    run.kill()
    run.start()
    return True


def await_early_commit(run: Run) -> None:
    """Give the application time to commit its input while the write for it is held."""
    assert run.behaviour is not None
    if run.behaviour.committed:
        stall_s = min(run.behaviour.commit_delay_s + _STALL_S, _STALL_MAX_S)
        run.until(lambda: not run.is_behind, stall_s)


def kill_at_the_end(run: Run) -> bool:
    """Kill the application once it has committed all input. That loses any record that is still being processed."""
    run.begin()
    run.write_later()
    if not run.until(lambda: run.has_input and run.has_fetched and not run.is_behind):
        return False
    run.kill()
    run.start()
    return True


def stop(aim: Aim, run: Run) -> bool:
    if (rule := hold(run, aim)) is None:
        return False
    run.terminate()
    run.write_later(share=0.5)  # input does not pause for a shutdown, and the last poll may return it
    run.launches[0].ended.wait(_STOPPING_S)
    rule.clear()
    run.stop()
    run.start()
    return True


def expel(aim: Aim, run: Run) -> bool:
    if (rule := hold(run, aim)) is None:
        return False
    run.expel()
    rule.clear()
    run.until(lambda: _member_count(run))  # records that come before it has noticed would not show whether it recovers
    return True


def fence_members(run: Run) -> bool:
    """Fail a heartbeat in each group between the two parts of the input. The second shows whether all rejoin."""
    run.begin()
    run.settle()
    joins = {group: each.api for each in requests_of(run.cluster, JOINS) for group in each.groups}
    stable, rules = _stable_groups(run).keys(), []
    for group in sorted(run.groups.intersection(joins)):
        api, error = _CLASSIC_FENCING if joins[group] == "JoinGroup" else (joins[group], "FENCED_MEMBER_EPOCH")
        rules.append(run.rules.add("error", name=f"refuse with {error}", api=api, group=group, error=error))
    run.until(lambda: all(each.is_hit for each in rules))
    run.sleep(_STOPPING_S)
    run.expel(spared=_stable_groups(run))  # a client that has joined with a new id would wait for its old session
    run.until(lambda: _stable_groups(run).keys() >= stable)
    return any(each.is_hit for each in rules)


def send_items_at_once(run: Run) -> bool:
    """Send items while the application waits for the response to a write, so that their handling overlaps."""
    assert isinstance(run, CommandRun)
    run.first_items, run.later_items = run.items[:1], ()
    run.begin()
    if not run.until(lambda: run.has_input):
        return False
    rule = run.rules.add("hold", api="Produce", side="response", name="hold the response")
    add_event(run.cluster, Event.SIGNALLED, f"klamm sends {len(run.items) - 1} items at the same time")
    run.sender.send_at_once(run.items[1:])
    if run.until(lambda: rule.is_hit or run.has_input):
        run.until(lambda: run.has_input, _STOPPING_S)
    rule.clear()
    return True


def time_out_transaction(run: Run) -> bool:
    if run.cluster.engine == "klamm":
        name = "let the transaction time out"
        return begin_with(run, Aim({"api": "EndTxn"}), "run", name, control="advance 16m") is not None
    # Kafka has the real clock, so hold the commit and all its retries.
    if (rule := hold(run, Aim({"api": "EndTxn", "nth": None, "times": 0}))) is None:
        return False
    timeout_ms = max(each.content.transaction_timeout_ms for each in transactional_inits(run.cluster))
    deadline_s = real_time.monotonic() + timeout_ms / 1000 + _ABORT_S
    while not run.exits and not run.has_finished and real_time.monotonic() < deadline_s:
        run.until(lambda: run.exits, _STOPPING_S)
    rule.clear()
    return True


def add_second_member(run: Run) -> bool:
    """Let a second instance of each service take partitions while records arrive, and return them."""
    assert isinstance(run, CommandRun)
    run.begin()
    if not run.until(lambda: run.has_fetched and _member_count(run)):
        return False
    count = _member_count(run)
    run.cluster.note("klamm starts a second instance")
    joining = run.rules.add("hold", api="JoinGroup", side="request", name="hold the request")
    first_ids = transactional_ids(run.cluster)
    seconds = [run.launch(service, instance=2) for service in run.options.services]

    def has_ended() -> bool:
        return all(each.ended.is_set() for each in seconds)

    deadline_s = real_time.monotonic() + run.options.start_timeout_s  # the first one is idle, so it makes no progress
    while not (has_ended() or joining.is_hit or _member_count(run) > count) and real_time.monotonic() < deadline_s:
        run.until(lambda: joining.is_hit, _HAND_OVER_S)
    if joining.is_hit:
        _rebalance_after_a_fetch(run, joining)
    else:  # the group does not use the classic protocol
        joining.clear()
        run.write_later(share=0.5)
    has_joined = run.until(lambda: has_ended() or _member_count(run) > count) and not has_ended()
    if has_joined:
        run.until(lambda: run.quiet_s > _STOPPING_S)
        add_event(run.cluster, Event.SIGNALLED, "klamm sends SIGTERM to the second instance")
    for second in seconds:
        instances.terminate(second)
    for second in seconds:
        run.await_end(second)
    abort_transactions(run.cluster, transactional_ids(run.cluster) - first_ids)  # an open one hides all later output
    if _member_count(run) > count:  # it has not left its group
        run.expel()
    run.until(lambda: _member_count(run))
    return has_joined


def _rebalance_after_a_fetch(run: Run, joining: Rule) -> None:
    """Release the held JoinGroup, so that the first instance hears of the rebalance just after it has got records.

    A member hears of a rebalance in the response to a heartbeat, so that heartbeat is held too.
    """
    heartbeat = run.rules.add("hold", api="Heartbeat", side="request", name="hold the request")
    run.until(lambda: heartbeat.is_hit, HEARTBEAT_S)
    joining.clear()
    written_ms = real_time.time_ns() // 1_000_000
    run.write_later(share=0.5)
    run.until(
        lambda: any((one.response_time or 0) >= written_ms and one.delivered for one in run.fetches()), _STOPPING_S
    )
    run.sleep(_HAND_OVER_S)
    heartbeat.clear()


def _member_count(run: Run) -> int:
    return sum(_stable_groups(run).values())


def _stable_groups(run: Run) -> dict[str, int]:
    """Return the number of members of each stable group."""
    groups = run.cluster.report(since=real_time.time_ns() // 1_000_000)["groups"]  # without analyzing past requests
    return {group["group"]: group["members"] for group in groups if group["state"] == "Stable"}
