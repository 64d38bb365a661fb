"""Injects the faults in which something that the application needs fails: a broker, its disk, or a dependency."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final, Literal

from klamm.control.tracking.timeline import Event
from klamm.explore.command_run import CommandRun
from klamm.explore.faults.at_requests import (
    HEARTBEAT_S,
    Aim,
    await_early_commit,
    await_hit,
    begin_with,
    hold,
    stop_during,
)
from klamm.explore.history import (
    add_event,
    load_coordinator,
    partition_counts,
    topics_that_need,
    transactional_ids,
)
from klamm.explore.items import item_numbers
from klamm.explore.options import ExploreError
from klamm.explore.run import POLL_S
from klamm.system import real_time
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.explore.relay import Hold
    from klamm.explore.run import Run

NO_REPLICAS: Final = "NOT_ENOUGH_REPLICAS"
NO_LEADER: Final = "NOT_LEADER_OR_FOLLOWER"
ERROR_STATUS: Final = 503
"""It says that a later attempt may succeed, so no application may drop the record, as it may after a status 400."""
_ERROR_BODY: Final = b'{"error": "service unavailable"}'
"""A body that is not JSON would make many applications fail in their parser, although they ignore the status."""
_ERROR_RESPONSE: Final = (
    b"HTTP/1.1 %d Service Unavailable\r\n"
    b"Content-Type: application/json\r\n"
    b"Content-Length: %d\r\n"
    b"Connection: close\r\n"
    b"\r\n%s"
) % (ERROR_STATUS, len(_ERROR_BODY), _ERROR_BODY)
_CLOSE_S: Final = 0.2
"""How long a dependency gets to notice that its connection is closed, and to roll back."""


def _let_outage_last(run: Run) -> None:
    """Wait for `--outage`, or until all services have exited. They are restarted only after the outage."""
    deadline_s = real_time.monotonic() + run.options.outage_s
    while real_time.monotonic() < deadline_s and not run.processes.have_all_exited:
        run.sleep(POLL_S)


def take_brokers_down(aim: Aim, run: Run) -> bool:
    if (rule := hold(run, aim)) is None:
        return False
    run.feed.write_later(share=0.5)  # the callers of a service do not pause for an outage
    with run.outage():
        add_event(run.cluster, Event.SIGNALLED, "klamm kills the broker")
        run.cluster.outage()
        _let_outage_last(run)
        run.cluster.end_outage()
    rule.clear()
    return True


def restart_brokers(aim: Aim, run: Run) -> bool:
    """Restart each broker cleanly, so that the application's connections close without an error."""
    if (rule := hold(run, aim, "response")) is None:
        return False
    with run.outage():
        add_event(run.cluster, Event.SIGNALLED, "klamm restarts the broker")
        rule.clear()
        for node in run.cluster.nodes.values():
            if "broker" in node.roles:
                run.cluster.node(node.node_id, "restart", timeout=run.options.start_timeout_s + run.options.patience_s)
    return True


def keep_refusing(error: str, aim: Aim, run: Run) -> bool:
    """Refuse requests for `--outage` with a retriable error. Clients retry that, but not all do so for long."""
    with run.processes.without_restarts():
        rule = begin_with(run, aim, "error", error=error)
        if rule is None:
            return False
        run.feed.write_later(share=0.5)
        _let_outage_last(run)
        rule.clear()
    return True


def stop_without_leader(aim: Aim, run: Run) -> bool:
    rule = begin_with(run, aim, "error", error=NO_LEADER)
    if rule is None:
        return False
    stop_during(rule, run, run.options.outage_s)
    return True


def change_leaders(aim: Aim, run: Run, to: int | None = None) -> bool:
    """Move the application's partitions and coordinators, while a request is on its way to the former leader."""
    if run.behaviour.groups:  # on a slow machine, replicating the offsets topic would use up the patience
        load_coordinator(run.cluster)
    if (rule := hold(run, aim)) is None:
        return False
    add_event(run.cluster, Event.SIGNALLED, "klamm moves the partitions and groups to another broker")
    _move_everything(run, to)
    rule.clear()
    return True


def remove_broker(aim: Aim, run: Run) -> bool:
    """Stop a broker for good, after the application has used it for the first part of its input.

    It is not the broker whose address the application was given, because a restarted application needs that one.
    """
    last = max(run.cluster.nodes)
    if not change_leaders(aim, run, last):
        return False
    run.settle()
    if run.processes.is_crash_looping:  # `leader-change` reports that
        return False
    _move_everything(run, last)  # a later service may have begun only now
    if len(run.options.services) > 1:
        run.sleep(HEARTBEAT_S)  # a later service finds its new coordinator with its next heartbeat
    if topics := topics_that_need(run.cluster, last):
        raise ExploreError(
            f"the topic {run.observer.names.stable(topics[0])} has too few replicas to do without a broker"
        )
    if not run.feed.has_later_part and not run.feed.has_last_part:
        raise ExploreError("the application has needed all its input for its first write, so add more input")
    with run.outage():
        add_event(run.cluster, Event.SIGNALLED, "klamm stops that broker")
        run.cluster.node(last, "stop", timeout=run.options.start_timeout_s)
    return True


def _move_everything(run: Run, to: int | None) -> None:
    move = partial(run.cluster.move, to=to, timeout=run.options.start_timeout_s)
    used = {run.observer.actual(topic) for topic in (*run.behaviour.inputs, *run.behaviour.written)}
    for topic, count in partition_counts(run.cluster).items():
        if topic not in used:
            continue
        for index in range(count):
            move(topic, index)
    for group in sorted(run.observer.groups):
        move(group=group)
    for transactional_id in sorted(transactional_ids(run.cluster)):
        move(transactional_id=transactional_id)


def pause(run: Run) -> bool:
    """Send no input for as long as the longest outage lasts."""
    run.begin()
    run.settle()
    run.sleep(max(run.options.outage_s, run.options.patience_s))
    return True


def empty_the_disk(run: Run) -> bool:
    """Restart the application without its local state, as on a new machine."""
    assert isinstance(run, CommandRun)
    run.begin()
    run.settle()
    run.processes.kill()
    has_state = run.workspace.has_state
    run.workspace.empty_state()
    add_event(run.cluster, Event.SIGNALLED, "klamm empties the state directory")
    run.processes.start()
    return has_state


# -- dependencies --


class Moment(NamedTuple):
    """The number of a request to a dependency, counted from the later input or from the request that has its item."""

    nth: int
    nth_with_item: int = 1


def take_dependency_down(name: str, run: Run) -> bool:
    relay = run.relays[name]
    if _hold(run, name, "request", Moment(1)) is None:
        return False
    with run.outage():
        add_event(run.cluster, Event.DEPENDENCY, f"klamm cuts all connections to {name}, and refuses new ones")
        relay.refuse()
        _let_outage_last(run)
        relay.accept()
        add_event(run.cluster, Event.DEPENDENCY, f"{name} accepts connections again")
    return True


def stall(name: str, moment: Moment, run: Run) -> bool:
    """Stay silent until the application gives up. Cutting sooner would free a client that has no timeout."""
    held = _hold(run, name, "request", moment)
    if held is None:
        return False
    limit_s = run.options.stall_s or max(run.options.outage_s, run.options.patience_s)
    deadline_s = real_time.monotonic() + limit_s
    while not held.is_abandoned and real_time.monotonic() < deadline_s:
        run.sleep(_CLOSE_S)
    if held.is_abandoned:
        add_event(run.cluster, Event.DEPENDENCY, f"the application closes that connection to {name}")
    else:
        if limit_s >= run.options.patience_s:  # after a shorter silence, a timeout may still have come
            run.blocked_s = limit_s
        add_event(run.cluster, Event.DEPENDENCY, f"klamm cuts that connection to {name}")
    held.cut()
    run.observer.restart_timers()
    return True


def cut(side: Literal["request", "response"], name: str, moment: Moment, run: Run) -> bool:
    if (held := _hold(run, name, side, moment)) is None:
        return False
    add_event(run.cluster, Event.DEPENDENCY, f"klamm cuts that connection to {name}")
    held.cut()
    return True


def respond_with_error(name: str, moment: Moment, run: Run) -> bool:
    if (held := _hold(run, name, "request", moment)) is None:
        return False
    add_event(run.cluster, Event.DEPENDENCY, f"klamm responds with status {ERROR_STATUS} in place of {name}")
    held.respond(_ERROR_RESPONSE)
    return True


def kill(side: Literal["request", "response"], name: str, moment: Moment, run: Run) -> bool:
    if (held := _hold(run, name, side, moment)) is None:
        return False
    if side == "request":
        await_early_commit(run)
    run.processes.kill()
    held.cut()
    run.sleep(_CLOSE_S)
    run.processes.start()
    return True


def _hold(run: Run, name: str, side: Literal["request", "response"], moment: Moment) -> Hold | None:
    """Begin the run, and hold a request to a dependency that the later input causes, or its response.

    By then the application has opened its connections and created its tables, so the request is about a record.
    """
    assert isinstance(run, CommandRun)
    relay = run.relays[name]
    follows_first_part = run.feed.has_later_part
    if follows_first_part:
        run.begin_with_first_part()
    later_items = run.feed.items.later
    if later_items and any(item_numbers(run.options)[0].encode() in each.request for each in relay.exchanges()):
        # An outbox is polled all the time, so only the item shows its write.
        held = relay.hold(side, nth=moment.nth_with_item, after=later_items[0].encode())
    else:
        held = relay.hold(side, nth=moment.nth)
    if follows_first_part:
        run.feed.write_for_the_fault()
    else:
        run.begin()
    if not await_hit(run, lambda: held.is_hit):
        held.release()
        return None
    add_event(run.cluster, Event.DEPENDENCY, f"klamm holds a {side} {'to' if side == 'request' else 'from'} {name}")
    return held
