"""Injects the faults that strike at one of the application's requests, such as a kill at a commit."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, Final

from klamm.control.tracking.timeline import Event
from klamm.explore import instances
from klamm.explore.behaviour import JOINS
from klamm.explore.command_run import CommandRun
from klamm.explore.history import (
    add_event,
    now_ms,
    requests_of,
    transactional_inits,
)
from klamm.system import real_time
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.control.declarations import FaultAction
    from klamm.explore.rules import Rule
    from klamm.explore.run import Run

REFUSAL: Final = "INVALID_RECORD"
"""An error that no client retries by itself."""
NO_PERMISSION: Final = "TOPIC_AUTHORIZATION_FAILED"
"""An error of a fetch that each client passes on to its application. It occurs while ACLs are replaced."""
REBALANCING: Final = "REBALANCE_IN_PROGRESS"
EVERY: Final = -1
"""Stands for the number of a request if a fault strikes at all of them."""
LATER: Final = 0
"""Stands for the number of a request that comes after the application has finished a first part of its work."""
_STALL_S: Final = 1.5
"""How much longer than in the clean run a held write gives the application time to commit."""
STALL_MAX_S: Final = 10.0
"""A write that is held for longer would run into the timeouts of clients, which is another fault."""
STOPPING_S: Final = 1.0
"""How long an application gets to react to a signal, a rebalance or items before klamm lets its held request pass."""
HEARTBEAT_S: Final = 4.0
"""A little more than the interval at which common clients send heartbeats."""
_ABORT_S: Final = 11.0
"""A little more than the interval at which Kafka looks for transactions that have timed out."""


class Aim(NamedTuple):
    """The request at which a fault strikes: the `nth` of those that a rule with these `keys` matches."""

    keys: Mapping[str, Any]
    nth: int = 1


def begin_with(run: Run, aim: Aim, action: FaultAction, **keys: Any) -> Rule | None:
    """Begin the run with a fault rule, and wait until the rule has been applied. Returns None if it never is."""
    follows_first_part = aim.nth == LATER and run.feed.has_later_part
    if aim.nth == EVERY:
        keys["times"] = 0
    elif aim.nth == LATER:
        keys["nth"] = 1 if follows_first_part else 2
    else:
        keys["nth"] = aim.nth
    if follows_first_part:
        run.begin_with_first_part()
    rule = run.rules.add(action, **aim.keys, **keys)
    if follows_first_part:
        run.feed.write_for_the_fault()
    else:
        run.begin()
    if not await_hit(run, lambda: rule.is_hit):
        rule.clear()
        return None
    assert rule.added is not None
    run.cluster.wait(fault=rule.added, timeout=run.options.start_timeout_s)  # the fault has taken effect only now
    return rule


def await_hit(run: Run, is_hit: Callable[[], bool]) -> bool:
    """Wait until a fault has struck. Send only as much input as that needs, and leave the rest for the ending."""
    feed = run.feed
    while feed.has_later_part or feed.has_last_part:
        run.until(lambda: is_hit() or run.is_settled())
        if is_hit() or run.processes.is_crash_looping:
            break
        if feed.has_later_part:
            feed.write_later(share=0.5)
        else:
            feed.write_last()
    return run.until(is_hit)


def refuse(error: str, aim: Aim, run: Run) -> bool:
    return begin_with(run, aim, "error", error=error) is not None


def refuse_with_commit(write: Aim, commit: Aim, run: Run) -> bool:
    """Refuse a write and fail a commit. In an application that commits batches, it is its error handler's commit."""
    rule = run.rules.add("error", error=REBALANCING, **commit.keys)
    if not refuse(REFUSAL, write, run):
        return False
    # If no commit comes, the refusal alone has stopped the application.
    return await_hit(run, lambda: rule.is_hit) or run.observer.is_behind


def lose_response(aim: Aim, run: Run) -> bool:
    return begin_with(run, aim, "lose_response") is not None


def hold(run: Run, aim: Aim, side: str = "request") -> Rule | None:
    return begin_with(run, aim, "hold", side=side)


def kill(side: str, aim: Aim, run: Run) -> bool:
    """Kill the application at a request. The rule stays, because clearing it would apply a held request."""
    if hold(run, aim, side) is None:
        return False
    if side == "request" and aim.keys["api"] == "Produce":
        await_early_commit(run)
    run.processes.kill()
    run.processes.start()
    return True


def await_early_commit(run: Run) -> None:
    """Give the application time to commit its input while the write for it is held."""
    if run.behaviour.committed:
        stall_s = min(run.behaviour.commit_delay_s + _STALL_S, STALL_MAX_S)
        run.until(lambda: not run.observer.is_behind, stall_s)


def kill_at_the_end(run: Run, *, holds_back: bool = False) -> bool:
    """Kill the application once it has committed all input. That loses any record that is still being processed.

    With `holds_back`, the last record comes only after the kill. Which commit overtakes a slow record depends on that.
    """
    run.begin()
    if holds_back:
        run.feed.write_later()
    else:
        run.feed.write_last()
    if not run.until(lambda: run.feed.is_delivered and run.observer.has_fetched and not run.observer.is_behind):
        return False
    run.processes.kill()
    run.processes.start()
    return True


def stop(aim: Aim, run: Run) -> bool:
    if (rule := hold(run, aim)) is None:
        return False
    stop_during(rule, run, STOPPING_S)
    return True


def stop_during(rule: Rule, run: Run, duration_s: float) -> None:
    """Send SIGTERM, keep the rule for up to `duration_s`, and restart the application once it has exited."""
    run.processes.terminate()
    run.feed.write_later(share=0.5)  # input does not pause for a shutdown, and the last poll may return it
    instances.wait(run.processes.launches[0], duration_s, run.processes.cancelled)
    rule.clear()
    run.processes.stop()
    run.processes.start()


def expel(aim: Aim, run: Run) -> bool:
    if (rule := hold(run, aim)) is None:
        return False
    run.processes.expel()
    rule.clear()
    run.until(lambda: member_count(run))  # records that come before it has noticed would not show whether it recovers
    return True


def fence_members(run: Run) -> bool:
    """Fail a heartbeat in each group between the two parts of the input. The second shows whether all rejoin."""
    run.begin()
    run.settle()
    joins = {group: each.api for each in requests_of(run.cluster, JOINS) for group in each.groups}
    stable = _stable_groups(run).keys()
    rules = []
    for group in sorted(run.observer.groups.intersection(joins)):
        if joins[group] == "JoinGroup":
            rules.append(run.rules.add("error", api="Heartbeat", group=group, error="ILLEGAL_GENERATION"))
        else:
            rules.append(run.rules.add("error", api=joins[group], group=group, error="FENCED_MEMBER_EPOCH"))
    run.until(lambda: all(each.is_hit for each in rules))
    run.sleep(STOPPING_S)
    # A client that has joined with a new id would wait for its old session.
    run.processes.expel(spared=_stable_groups(run))
    run.until(lambda: _stable_groups(run).keys() >= stable)
    return any(each.is_hit for each in rules)


def send_items_at_once(run: Run) -> bool:
    """Send items while the application waits for the response to a write, so that their handling overlaps."""
    assert isinstance(run, CommandRun)
    items = run.feed.items
    items.hold_back(len(items.first) + len(items.later) - 1)
    run.begin()
    if not run.until(lambda: run.feed.is_delivered):
        return False
    rule = run.rules.add("hold", api="Produce", side="response")
    add_event(run.cluster, Event.SIGNALLED, f"klamm sends {run.options.items - 1} items at the same time")
    run.feed.send_items_at_once()
    if run.until(lambda: rule.is_hit or run.feed.is_delivered):
        run.until(lambda: run.feed.is_delivered, STOPPING_S)
    rule.clear()
    return True


def time_out_transaction(run: Run) -> bool:
    if run.cluster.engine == "klamm":
        return begin_with(run, Aim({"api": "EndTxn"}), "run", control="advance 16m") is not None
    # Kafka has the real clock, so hold the commit and all its retries.
    if (rule := hold(run, Aim({"api": "EndTxn"}, EVERY))) is None:
        return False
    timeout_ms = max(each.content.transaction_timeout_ms for each in transactional_inits(run.cluster))
    deadline_s = real_time.monotonic() + timeout_ms / 1000 + _ABORT_S
    while not run.processes.exits and not run.has_finished and real_time.monotonic() < deadline_s:
        run.until(lambda: run.processes.exits, STOPPING_S)
    rule.clear()
    return True


def member_count(run: Run) -> int:
    return sum(_stable_groups(run).values())


def _stable_groups(run: Run) -> dict[str, int]:
    """Return the number of members of each stable group."""
    groups = run.cluster.report(since=now_ms())["groups"]  # without analyzing past requests
    return {group["group"]: group["members"] for group in groups if group["state"] == "Stable"}
